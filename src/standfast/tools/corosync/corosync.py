"""The command `corosync` prints its version, checks a corosync.conf, or runs the engine in the foreground."""

from __future__ import annotations

from collections.abc import Sequence

from standfast import __version__
from standfast.base.exit_codes import EXIT_USAGE, refusal
from standfast.cli.foreground_daemon import exec_standfast_daemon
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import entry_point_with_static_help_text
from standfast.compat.corosync_text import COROSYNC_VERSION

HELP = """\
usage: corosync -v | -t [-c FILE] | -f [-c FILE]

  -v, --version        print the version of Corosync that this engine replaces
  -t, --test           check the configuration and exit: 0 when the engine would start with it
  -f                   run the engine in the foreground, as in a container
  -c, --config=FILE    use this file instead of /etc/corosync/corosync.conf
  -h, --help           print this text

With systemd, the engine is started by: systemctl start standfast-engine
"""
_OPTIONS = (
    option("version", "v", "version"),
    option("test", "t", "test"),
    option("file", "c", "config", takes="value"),
    option("foreground", "f"),
    option("help", "h", "help"),
)
_VERSION = f"Corosync Cluster Engine, version '{COROSYNC_VERSION}'\nStandfast {__version__} takes its place.\n"


@entry_point_with_static_help_text("corosync", HELP, _OPTIONS, version=_VERSION)
def main(options: ParsedOptions, _: Sequence[str]) -> int:
    if "foreground" in options and "test" not in options:
        exec_standfast_daemon("engine", "--supervised", *(("--config", options.value("file")) if "file" in options else ()))
    if "test" not in options:
        what = "this command does not start the engine"
        raise refusal("corosync.usage", what, "", "systemctl start standfast-engine", exit_code=EXIT_USAGE)
    from standfast.tools import config_check

    return config_check.main([options.value("file")] if "file" in options else [])
