"""Converts corosync.conf, the authkey and Standfast's settings between text and typed values, without doing I/O.

Owns: the meaning and validation of configuration files. Does not own: reading files (runtime/), or applying values.

Invalid input raises Refused (exit code 78) with all errors, each located as FILE:LINE:COLUMN. The interface is:

    parse_corosync_conf.parse_config(data, file, resolve=None) -> ClusterConfig     log its `.notices` once
    nodelist.local_node(config, host_addresses, uname) -> NodeConfig
    corosync_conf_edit.set_value(text, path, value) -> str    changes one key and keeps comments, order and unknown keys
    service_defaults.parse_sbd_settings(text) -> SbdSettings      parses /etc/default/sbd or /etc/sysconfig/sbd
    authkey_check.check_authkey(data, mode, owner, reader, file) -> bytes
    known_keys.cmap_keys(config) -> ((key, type, value), ...)  lists a configuration as corosync-cmapctl does
"""
