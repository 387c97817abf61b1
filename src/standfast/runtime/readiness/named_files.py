"""Finds the files, devices and ports that a resource names in its parameters, its systemd unit and its configuration files.

The results are sent to other nodes, so they must not reveal secrets. A file's contents are reported only as a keyed checksum.
A path found in a file is reported only if it exists, because the text could be a password that looks like a path.
"""

from __future__ import annotations

import fnmatch
import glob
import grp
import hashlib
import hmac
import os
import pwd
import re
import stat
from collections import deque
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from standfast.base.primitive_settings import listed_words
from standfast.base.secret_values import is_secret_name, masked_value
from standfast.diagnosis.readiness_plan import READINESS_FILES_SETTING, ResourceUnderTest
from standfast.diagnosis.readiness_report import FILE_MISSING, FILE_PRESENT, READINESS_IGNORE_SETTING, FileAccess, FileResult
from standfast.runtime.readiness.saved_state import Fingerprint

FILES_PER_RESOURCE_MAX = 4096
"""The maximum number of paths that are tested for one resource. With more, the test counts as cut short."""
PORTS_PER_RESOURCE_MAX = 16
CONFIG_FILE_BYTES_MAX = 1024 * 1024
"""The largest file whose contents are tested. A larger one is data, not configuration, and only has to exist."""
FILE_REFERENCE_DEPTH_MAX = 8
"""The maximum depth to which paths found in files are followed.

Three steps lead from a systemd unit to the main configuration file, to an included file, and to a certificate.
"""
CERTIFICATE_EXPIRY_WARNING_S = 14 * 86_400
"""A certificate that expires within this time causes a warning.

A 90-day certificate is normally renewed 30 days before it expires. If only 14 days are left, the automatic renewal has failed.
"""
FILE_SYSTEM_FREE_BYTES_MIN = 1024 * 1024
"""A file system with less free space counts as full."""

_TEMPORARY_DATA_FOLDERS = (
    *("/run", "/var/run", "/tmp", "/var/tmp", "/dev/shm", "/proc", "/sys"),  # noqa: S108
    *("/var/log", "/var/lock", "/var/cache", "/var/spool", "/dev/log", "/dev/fd", "/dev/pts", "/dev/stdout", "/dev/stderr"),
)
_HOST_SPECIFIC_FILES = (
    *("/etc/hostname", "/etc/hosts", "/etc/mailname", "/etc/machine-id", "/etc/resolv.conf"),
    *("/etc/ssh/ssh_host_*", "/etc/ssl/*/ssl-cert-snakeoil.*", "/etc/standfast/replication/*"),
)
"""Files whose contents differ between any two hosts. The readiness tests check only that these files exist."""
_OUTPUT_FILE_PARAMETER_PATTERN = re.compile(
    r"pid|log(?!in)|state|status|socket|lock|tmp|temp|envfile|link|lease|cache|url|regex", re.IGNORECASE
)
"""Matches the names of settings such as `pidfile` or `log`, whose paths need not exist before the service starts."""
_OUTPUT_FILE_DIRECTIVE_PATTERN = re.compile(
    r"\s*(?:pid[_-]?file|pid|(?:error|access|custom)[_-]?log|log[_-]?(?:file|error)|(?:stats +|unix)?socket)[\s=]", re.IGNORECASE
)
"""Matches the configuration lines that name a pid file, log file or socket.

The server creates such a file itself, but the file's directory must already exist.
"""
_CONTENT_DIRECTORY_DIRECTIVES = ("root", "alias", "documentroot", "chroot", "workingdirectory", "rootdirectory")
_INCLUDED_DIRECTORY_PATTERN = re.compile(r"(?<!\S)(?:crt|conf-dir|!?include_?dir)[\s='\"]+(/[\w.@+/-]+)")
"""Matches the settings that make a server read every file in a directory, such as HAProxy's certificates."""
_RELATIVE_INCLUDE_PATTERN = re.compile(r"\s*include(?:optional)?\s+['\"]?(\w[\w.*@+/-]*)['\"]?\s*", re.IGNORECASE)
"""Matches a statement that includes files by a relative path, as Debian's apache2.conf does with its sites."""
_DATA_DIRECTORY_DIRECTIVES = ("dir", "datadir", "data_directory")
_DIRECTORY_CREATION_PATTERN = re.compile(r"mkdir|install .*-d|(?:Runtime|Logs|State)Directory=")
_CONFIG_FILE_PARAMETER_PATTERN = re.compile(r"conf|cfg|cnf|cert|crt|pem|key", re.IGNORECASE)
_PATH_PATTERN = re.compile(r"(?<![^\s\"'=,(])/[\w.*@+:/-]+")
_LISTEN_DIRECTIVE_PATTERN = re.compile(
    r"(?:^|[;{])\s*(?:listen|bind|port|http_port|ListenStream)[\s=]+(?:(\[[0-9a-f:]+\]|[\d.*]*):)?(\d{1,5})(?![\w.:])([^;\n]*)",
    re.IGNORECASE | re.MULTILINE,
)
_DEFAULT_CONFIG_FILE_BY_AGENT = {
    "nginx": ("configfile", "/etc/nginx/nginx.conf"),
    "apache": ("configfile", "/etc/apache2/apache2.conf"),
    "apache2": ("", "/etc/apache2/apache2.conf"),
    "haproxy": ("conffile", "/etc/haproxy/haproxy.cfg"),
    "dnsmasq": ("", "/etc/dnsmasq.conf"),
    "named": ("named_config", "/etc/bind/named.conf"),
    "postfix": ("config_dir", "/etc/postfix/main.cf"),
    "redis": ("config", "/etc/redis/redis.conf"),
}
"""Says where common servers have their configuration file: agent type -> (parameter that sets the path, default path)."""
_DEFAULT_PORTS = {"mysql": "3306", "mariadb": "3306", "galera": "3306", "pgsql": "5432", "rabbitmq-cluster": "5672"}
"""The default TCP ports of servers whose configuration usually names no port.

A default port is only a guess. A wrong guess is harmless, because a port is tested only if the running service really listens
on that port.
"""


class _DirectoryUse(Enum):
    CONTENT = auto()
    DATA = auto()
    OUTPUT = auto()


class SeenFile(NamedTuple):
    """What stays on this node of a path's test.

    `changed_s` is the time of the last change. For a missing path, it is that of the nearest directory above. `is_edited_by_hand`
    marks a configuration file or a certificate, as opposed to a program or a file that an agent writes.
    """

    fingerprint: Fingerprint
    changed_s: float
    is_edited_by_hand: bool = False


class _NamedPath(NamedTuple):
    path: str
    referring_file: str = ""
    is_configuration: bool = False
    depth: int = 0
    is_wildcard_match: bool = False


class ResourceFileAndPortTester:
    """Collects and tests the files and ports that one resource needs on this host.

    - `files` holds the results that other nodes may see, and `seen` holds the state of every path, even of a missing one.
    - `ports` maps each port to the address that the service binds, or to "" for all addresses.
    - `programs` are the executable files that only root can change.
    - `current_path` is the path that is being read, which shows where the test hangs.
    - `starters` are the agent, init script or unit files that start the resource.
    """

    def __init__(self, resource: ResourceUnderTest, starters: Sequence[str], key: bytes, now_s: int) -> None:
        self.files: dict[str, FileResult] = {}
        self.seen: dict[str, SeenFile] = {}
        self.ports: dict[int, str] = {}
        self.programs: list[str] = []
        self.current_path = ""
        self.is_cut_short = False
        self._subject = resource
        self._starters = starters
        self._key = key
        self._now_s = now_s
        self._ignored = listed_words(resource.meta, READINESS_IGNORE_SETTING)
        self._waiting: deque[_NamedPath] = deque()

    def read(self, start_files: Sequence[str], server_files: Sequence[str]) -> None:
        """Test all paths. `start_files` say how the server starts, and its command line names `server_files`."""
        resource = self._subject
        self._waiting += [_NamedPath(path, is_configuration=True) for path in start_files]
        for path in server_files:
            self._follow(f"{path}/*" if os.path.isdir(path) else path, "", 0)
        named = self._configured_paths(uses_default_file=not server_files)
        self._waiting += [_NamedPath(path, "", is_configuration) for path, is_configuration in named]
        self._add_port(resource.parameters.get("port") or resource.parameters.get("pgport", ""), "")
        while self._waiting and not self.is_cut_short:
            self._test_file(self._waiting.popleft())
        if not self.ports:
            self._add_port(_DEFAULT_PORTS.get(resource.agent[2].removesuffix(".service"), ""), "")

    def is_ignored(self, path: str) -> bool:
        """Return True if the user has excluded `path` from the readiness tests, with a meta-attribute of the resource."""
        return any(fnmatch.fnmatch(path, pattern) or _is_inside(path, pattern) for pattern in self._ignored)

    def has_contents(self, path: str, earlier: Fingerprint) -> bool:
        """Return True if `path` has the same contents as earlier, apart from a wildcard's matches that are ignored now."""
        kept = [line for line in earlier.contents.splitlines() if not self.is_ignored(line)]
        return kept == self.seen[path].fingerprint.contents.splitlines()

    def _configured_paths(self, *, uses_default_file: bool) -> Iterator[tuple[str, bool]]:
        """Yield (path, is a configuration file) for each path that the resource's definition in the CIB names or implies."""
        subject = self._subject
        for pattern in listed_words(subject.meta, READINESS_FILES_SETTING):
            for path in _expand_glob(pattern):
                yield path, True
        parameter, default = _DEFAULT_CONFIG_FILE_BY_AGENT.get(subject.agent[2].removesuffix(".service"), ("", ""))
        if default and uses_default_file and not subject.parameters.get(parameter):
            yield default, True
        for name, value in subject.parameters.items():
            is_secret = is_secret_name(name)
            if (
                _OUTPUT_FILE_PARAMETER_PATTERN.search(name)
                or is_secret
                or (subject.agent[2], name) == ("Filesystem", "directory")
            ):
                continue
            for path in _PATH_PATTERN.findall(masked_value(name, value)):
                if not self._is_in_temporary_data_folder(path):
                    yield path, bool(_CONFIG_FILE_PARAMETER_PATTERN.search(name))
        if subject.agent[2] == "Filesystem":
            option, _, label = subject.parameters.get("device", "").replace("=", " ").partition(" ")
            folder = {"-U": "by-uuid", "UUID": "by-uuid", "-L": "by-label", "LABEL": "by-label"}.get(option)
            if folder:
                yield f"/dev/disk/{folder}/{label.strip()}", False

    def _is_in_temporary_data_folder(self, path: str) -> bool:
        return any(_is_inside(path, folder) for folder in _TEMPORARY_DATA_FOLDERS)

    def _is_excluded_or_on_inactive_storage(self, path: str) -> bool:
        """Return True if the user has excluded `path`, or if a resource that does not run here would provide it."""
        if self.is_ignored(path) or (self._subject.awaited and _is_inside(path, "/dev")):
            return True
        self.current_path = path
        return _is_under(path, self._subject.absent_paths)

    def _test_file(self, named: _NamedPath) -> None:
        path, referring_file, is_configuration, depth, is_wildcard_match = named
        if path in self.seen or self._is_excluded_or_on_inactive_storage(path):
            return
        try:
            status = os.stat(path)
        except OSError:
            self.seen[path] = SeenFile(Fingerprint(FILE_MISSING), _changed_s(path))
            if not referring_file:
                self._add_file_result(FileResult(path, FILE_MISSING))
            return
        matched_s = int(_changed_s(path)) if is_wildcard_match else 0
        is_regular = stat.S_ISREG(status.st_mode)
        is_configuration = is_configuration or "/etc/" in path or path.endswith((".pem", ".crt", ".key", ".conf", ".cfg"))
        if referring_file and not is_regular and not stat.S_ISBLK(status.st_mode):
            return  # Skip a directory that a configuration file mentions, because the text may really be the path of a URL.
        if referring_file and not is_configuration and _is_inside(path, "/var"):
            return  # Skip a data file under /var that a configuration file mentions, because the service creates it.
        if is_regular and status.st_mode & stat.S_IXUSR and not status.st_uid and not status.st_mode & 0o022:
            self.programs.append(path)
        access = _owner_and_mode(status) if is_regular or stat.S_ISDIR(status.st_mode) else None
        data = _read_file_or_none(path) if is_regular and is_configuration and status.st_size <= CONFIG_FILE_BYTES_MAX else None
        if data is None or data.startswith(b"\x7fELF") or any(fnmatch.fnmatch(path, each) for each in _HOST_SPECIFIC_FILES):
            self._add_file_result(FileResult(path, FILE_PRESENT, referring_file, access=access, matched_s=matched_s))
            return
        checksum = hmac.new(self._key, data, "sha256").hexdigest()[:12]
        if not self._key and not status.st_mode & stat.S_IROTH:
            # Without a cluster key, report only that a private file exists.
            # Others could use an unkeyed checksum of that file to guess a short secret in it.
            checksum = FILE_PRESENT
        is_edited_by_hand = not (referring_file and self._is_written_by_agent(path))
        self.seen[path] = SeenFile(Fingerprint(hashlib.sha256(data).hexdigest(), access), _changed_s(path), is_edited_by_hand)
        expires_s = self._certificate_expiry_s_if_imminent(data)
        self._add_file_result(FileResult(path, checksum, referring_file, expires_s, access, matched_s=matched_s))
        if b"-----BEGIN " not in data:
            self._collect_ports_and_paths(path, data.decode(errors="replace"), depth)

    def _is_written_by_agent(self, path: str) -> bool:
        """Return True for a file in a directory for state. For example, pgsql rewrites an included file while it runs."""
        return _is_inside(path, "/var/lib") or _is_inside(path, self._subject.parameters.get("tmpdir") or "/var/lib")

    def _test_directory(self, path: str, referring_file: str, directory_use: _DirectoryUse) -> None:
        """Record the owner and mode of the directory `path`, which the configuration file `referring_file` mentions.

        If the service writes to the directory, also record whether its file system is full or read-only. A missing directory
        is not reported, because the text found in the configuration file may not be a path at all.
        """
        path = os.path.normpath(path)
        if path in self.seen or path == "/" or _is_inside(path, "/dev") or self._is_excluded_or_on_inactive_storage(path):
            return
        is_output = directory_use is _DirectoryUse.OUTPUT
        if self._is_created_at_start(path) if is_output else self._is_in_temporary_data_folder(path):
            return
        if not os.path.isdir(path):
            if not os.path.exists(path):
                self.seen[path] = SeenFile(Fingerprint(FILE_MISSING), _changed_s(path))
            return
        try:
            access = _owner_and_mode(os.stat(path))
            is_unwritable = directory_use is not _DirectoryUse.CONTENT and _is_full_or_read_only(os.statvfs(path))
        except OSError:
            return
        self._add_file_result(
            FileResult(path, FILE_PRESENT, referring_file, access=access, is_output=is_output, is_unwritable=is_unwritable)
        )

    def _is_created_at_start(self, directory: str) -> bool:
        """Return True if the resource probably creates `directory` when it starts.

        That is assumed if a parameter of the resource names a path in the directory, or if the resource's script or unit seems
        to create it.
        """
        if directory in _TEMPORARY_DATA_FOLDERS:
            return False
        if any(_is_inside(value, directory) for value in self._subject.parameters.values()):
            return True
        text = b"".join(_read_file_or_none(path) or b"" for path in self._starters).decode(errors="replace")
        return os.path.basename(directory) in text and _DIRECTORY_CREATION_PATTERN.search(text) is not None

    def _add_file_result(self, result: FileResult) -> None:
        self.seen.setdefault(result.path, SeenFile(Fingerprint(result.state, result.access), _changed_s(result.path)))
        # Other nodes must not conclude that they need a file which moves with a resource.
        if not _is_under(result.path, self._subject.provided_paths):
            self.files[result.path] = result

    def _follow(self, pattern: str, referring_file: str, depth: int) -> None:
        """Queue the paths that match `pattern`. The list of a wildcard's matches counts as a configuration file."""
        if pattern in self.seen or self._is_excluded_or_on_inactive_storage(pattern):
            return
        paths = [path for path in _expand_glob(pattern) if not self.is_ignored(path)]
        is_wildcard = "*" in pattern
        if is_wildcard and "/etc/" in pattern and os.path.isdir(os.path.dirname(pattern)):
            self.seen[pattern] = SeenFile(Fingerprint("\n".join(paths)), _changed_s(pattern), is_edited_by_hand=True)
        self._waiting += [_NamedPath(path, referring_file, not referring_file, depth, is_wildcard) for path in paths]
        self.is_cut_short |= len(self.seen) + len(self._waiting) > FILES_PER_RESOURCE_MAX or depth > FILE_REFERENCE_DEPTH_MAX

    def _collect_ports_and_paths(self, path: str, text: str, depth: int) -> None:
        """Collect the ports and paths that a configuration file mentions.

        Scripts are skipped, because they also mention paths that the service does not need.
        """
        if text.startswith("#!"):
            return
        text = re.sub(r"(?m)(^\s*(;|//)|(^|\s)#).*$", "", text)
        for address, number, options in _LISTEN_DIRECTIVE_PATTERN.findall(text):
            if not {"udp", "quic"} & set(options.split()):
                binds_any_address = "transparent" in options.split() or "FreeBind" in text
                self._add_port(number, "" if binds_any_address else address.strip("[]*"))
        for statement in re.split(r"[;\n{}]", text):
            directive = re.match(r"\s*([\w-]*)", statement)
            if directive and (use := _classify_directory_use(statement, directive[1].lower())):
                for named in _PATH_PATTERN.findall(statement)[:1]:
                    self._test_directory(os.path.dirname(named) if use is _DirectoryUse.OUTPUT else named, path, use)
            if directive is None or _OUTPUT_FILE_PARAMETER_PATTERN.search(directive[1]):
                continue
            if included := _RELATIVE_INCLUDE_PATTERN.fullmatch(statement):
                self._follow(_resolve_include(included[1], path), path, depth + 1)
            for pattern in _PATH_PATTERN.findall(statement):
                if not self._is_in_temporary_data_folder(pattern) and pattern.count("/") > 1:
                    is_included = pattern in _INCLUDED_DIRECTORY_PATTERN.findall(statement) and os.path.isdir(pattern)
                    self._follow(os.path.join(pattern, "*") if is_included else pattern, path, depth + 1)
            if self.is_cut_short:
                return

    def _add_port(self, number: str, address: str) -> None:
        if number.isdecimal() and 0 < int(number) < 65536 and len(self.ports) < PORTS_PER_RESOURCE_MAX:
            self.ports.setdefault(int(number), address)

    def _certificate_expiry_s_if_imminent(self, data: bytes) -> int:
        """Return the expiry time of the first certificate in `data` if it has expired or expires soon, and otherwise 0.
        Bundles of CA certificates are skipped.
        """
        if b"-----BEGIN CERTIFICATE-----" not in data:
            return 0
        from cryptography import x509  # Imported here because it is slow to load, and most resources have no certificate.

        try:
            certificate = x509.load_pem_x509_certificate(data)
            is_authority = any(isinstance(each.value, x509.BasicConstraints) and each.value.ca for each in certificate.extensions)
        except (ValueError, x509.InvalidVersion, x509.DuplicateExtension):
            return 0
        if is_authority and data.count(b"-----BEGIN CERTIFICATE-----") > 1:
            return 0  # Ignore a bundle of CA certificates, because such bundles often contain expired ones.
        end_s = int(certificate.not_valid_after_utc.timestamp())
        lifetime_s = end_s - int(certificate.not_valid_before_utc.timestamp())
        return end_s if end_s - self._now_s < min(CERTIFICATE_EXPIRY_WARNING_S, lifetime_s // 4) or end_s <= self._now_s else 0


def _classify_directory_use(statement: str, directive: str) -> _DirectoryUse | None:
    if directive in _CONTENT_DIRECTORY_DIRECTIVES:
        return _DirectoryUse.CONTENT
    if directive in _DATA_DIRECTORY_DIRECTIVES:
        return _DirectoryUse.DATA
    return _DirectoryUse.OUTPUT if _OUTPUT_FILE_DIRECTIVE_PATTERN.match(statement) else None


def _resolve_include(pattern: str, referring_file: str) -> str:
    """Make a relative include absolute. Servers start from their root, which is the file's directory or the one above it."""
    own = os.path.dirname(referring_file)
    first = pattern.partition("/")[0]
    is_above = not glob.glob(first, root_dir=own) and os.path.exists(os.path.join(os.path.dirname(own), first))
    return os.path.join(os.path.dirname(own) if is_above else own, pattern)


def _is_full_or_read_only(file_system: os.statvfs_result) -> bool:
    lacks_blocks = file_system.f_blocks > 0 and file_system.f_bavail * file_system.f_frsize < FILE_SYSTEM_FREE_BYTES_MIN
    lacks_inodes = file_system.f_files > 0 and not file_system.f_favail
    return lacks_blocks or lacks_inodes or bool(file_system.f_flag & os.ST_RDONLY)


def _owner_and_mode(status: os.stat_result) -> FileAccess:
    """Return a file's owner, group and mode. Names are used, because the same user may have a different id on each host."""
    try:
        owner = pwd.getpwuid(status.st_uid).pw_name
    except KeyError:
        owner = str(status.st_uid)
    try:
        group = grp.getgrgid(status.st_gid).gr_name
    except KeyError:
        group = str(status.st_gid)
    return FileAccess(owner, group, status.st_mode & 0o777)


def _changed_s(path: str) -> float:
    """Return when a file, or the link to it, last changed. For a missing path, return that time of the directory above.

    This is the inode's change time (inode(7)), because `cp -p`, rsync and tar set the modification time back.
    """
    while True:
        try:
            return max(os.stat(path).st_ctime, os.lstat(path).st_ctime)
        except OSError:
            path = os.path.dirname(os.path.realpath(path))


def _is_under(path: str, folders: Sequence[str]) -> bool:
    """Return True if `path`, or the file that it links to, is one of `folders` or lies in one."""
    return any(_is_inside(path, folder) or _is_inside(os.path.realpath(path), folder) for folder in folders)


def _is_inside(path: str, folder: str) -> bool:
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def _expand_glob(pattern: str) -> list[str]:
    return sorted(islice(glob.iglob(pattern), FILES_PER_RESOURCE_MAX + 1)) if "*" in pattern else [pattern]


def _read_file_or_none(path: str) -> bytes | None:
    try:
        with open(path, "rb") as file:
            return file.read(CONFIG_FILE_BYTES_MAX)
    except OSError:
        return None
