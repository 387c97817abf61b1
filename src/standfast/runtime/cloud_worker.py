"""The process that talks to OpenStack: `python -m standfast.runtime.cloud_worker`, JSON lines on stdin and stdout.

    > {"id": 1, "cloud": "lab", "service": "network", "method": "GET", "path": "/v2.0/ports", "query": [], "timeout_ms": 10000}
    < {"id": 1, "status": 200, "body": {...}, "fault": null, "detail": "", "retry_after_s": null}
    > {"id": 2, "identify": true}
    < {"id": 2, "server": "UUID", "nics": [["eth0", "fa:16:3e:...", "UUID"]]}

Calls run in threads, so one that hangs delays no other. The process ends with its input. It is started only if `openstack-cloud`
is set, and by `crm openstack`, so its imports cost nothing elsewhere. What to ask for is decided in openstack/.

Credentials come from where every OpenStack tool takes them (clouds.yaml, secure.yaml, OS_*), and go nowhere else. No answer,
fault or log carries a header, a value of a file, or the text around a syntax error: a password may stand there.
"""

from __future__ import annotations

import contextlib
import fcntl
import importlib
import importlib.util
import json
import logging
import os
import re
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import types
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, Any
from urllib.parse import parse_qsl, urlsplit

from standfast.openstack.openstack_effects import DATA_BYTES_MAX, HttpFault, Identity, Json, own_identity
from standfast.runtime.supervisor import call_process

DETAIL_CHARS_MAX = 300
ENVIRONMENT = "envvars"
"""The name of the cloud that OS_* variables describe (openstacksdk's)."""

COMPUTE_MICROVERSION = "2.51"
"""Pike's. From this one on a project's own user sees the events of a server's actions, which fencing reads."""

PAGES_MAX = 200
BODY_BYTES_MAX = 32 * 1024 * 1024


class Cloud:
    """Sessions of one cloud, shared between threads. A call never raises: it gives the fields of a Reply."""

    def __init__(self, name: str, explicit: Json | None = None, more: Json | None = None) -> None:
        """Reads nothing yet. `explicit` is the content of an entry of clouds.yaml, instead of a name; `more` overrides it."""
        self._name = name
        self._explicit = explicit
        self._more = more or {}
        self._lock = threading.Lock()
        self._adapters: dict[str, Any] = {}
        self._region: Any = None

    def call(self, given: Json) -> Json:
        """Make the call that the line describes (runtime/cloud_worker.py)."""
        try:
            adapter = self._adapter(given["service"])
            return all_pages(lambda each: _answer(_send(adapter, each)), given)
        except Exception as fault:
            return _fault(fault)

    def _adapter(self, service: str) -> Any:
        with self._lock:
            if self._region is None:
                self._region = _region(self._name, self._explicit, self._more)
            if service not in self._adapters:
                from keystoneauth1.adapter import Adapter

                region = self._region
                self._adapters[service] = Adapter(
                    region.get_session(),
                    service_type=region.get_service_type(service),
                    interface=region.get_interface(service),
                    region_name=region.get_region_name(service),
                    endpoint_override=region.get_endpoint(service),
                    connect_retries=0,
                    status_code_retries=0,
                )
            return self._adapters[service]


def _region(name: str, explicit: Json | None, more: Json) -> Any:
    _without_sdk()
    import openstack.config

    for library in ("openstack", "keystoneauth", "urllib3"):
        logging.getLogger(library).setLevel(logging.CRITICAL)  # they quote text of a broken file, which may be a password
    with contextlib.suppress(ImportError):
        import urllib3

        urllib3.disable_warnings()
    if explicit is not None:
        config = openstack.config.OpenStackConfig(app_name="standfast", load_yaml_config=False, load_envvars=False)
        return _configured(config, explicit | more)
    try:
        config = openstack.config.OpenStackConfig(app_name="standfast")
        return _configured(config, {"cloud": name, **more})
    except Exception as fault:
        raise why_not(name, fault) from fault


def _configured(config: Any, words: Json) -> Any:
    region = config.get_one(**words)
    url = str(region.config.get("auth", {}).get("auth_url") or "")
    if region.config.get("auth_type") == "password" and url.rstrip("/").endswith("/v3"):
        with contextlib.suppress(Exception):  # settings that only the general plugin knows: it asks for the version first
            return config.get_one(**(words | {"auth_type": "v3password"}))
    return region


def _without_sdk() -> None:
    """Let `openstack.config` be imported without the SDK around it, which this process never uses: its package's own module
    imports the layers of all services (0.12 of 0.27 s of CPU). Where somebody has imported it already, nothing is done."""
    if "openstack" in sys.modules:
        return
    spec = importlib.util.find_spec("openstack")
    if spec is None or spec.submodule_search_locations is None:
        return  # the import that follows reports it
    bare = types.ModuleType("openstack")
    bare.__path__ = list(spec.submodule_search_locations)
    bare.__spec__ = spec
    sys.modules["openstack"] = bare


def all_pages(send: Callable[[Json], Json], given: Json) -> Json:
    """The answer to one request. A cloud may cut each list into pages (neutron.conf, pagination_max_limit); a part of a list says
    nothing about what is not in it, so all pages are one answer, or the first that failed is."""
    end_s = time.monotonic() + given["timeout_ms"] / 1000
    answer = send(given)
    page = answer
    for _ in range(PAGES_MAX):
        links = [each for name, each in (page["body"] or {}).items() if name.endswith("_links") and isinstance(each, list)]
        following = [link["href"] for each in links for link in each if link.get("rel") == "next"]
        if given["method"] != "GET" or not following:
            return answer
        query = [pair for pair in given.get("query", ()) if pair[0] not in ("marker", "limit")]
        place = [pair for pair in parse_qsl(urlsplit(following[0]).query) if pair[0] in ("marker", "limit")]
        left_ms = max(1, int((end_s - time.monotonic()) * 1000))
        page = send(given | {"query": [*query, *place], "timeout_ms": left_ms})
        if page["status"] != 200 or not page["body"]:
            return page
        for name, each in page["body"].items():
            if isinstance(each, list) and not name.endswith("_links"):
                answer["body"].setdefault(name, []).extend(each)
    return _no_answer(HttpFault.TIMEOUT, f"a list of over {PAGES_MAX} pages")


def request_url(endpoint: str, service: str, path: str) -> str:
    """Catalogues name a service with or without its version, and Nova with or without the project's id after that."""
    if service == "network":
        return endpoint.removesuffix("/v2.0") + path
    if "/v2" not in endpoint:
        endpoint += "/v2.1"
    if path == "/":  # Nova describes its version above the projects
        endpoint = re.sub(r"(/v2(\.1)?)/[^/]+$", r"\1", endpoint)
    return endpoint + path


def _send(adapter: Any, given: Json) -> Any:
    timeout_s = given["timeout_ms"] / 1000
    adapter.session.timeout = timeout_s  # for the token's own request
    endpoint = str(adapter.get_endpoint() or "").rstrip("/")
    if not endpoint:
        from keystoneauth1.exceptions import EndpointNotFound

        raise EndpointNotFound(f"the catalogue has no {given['service']} endpoint for this region and interface")
    headers = {"Accept": "application/json"}
    if given["service"] != "network":
        headers["OpenStack-API-Version"] = f"compute {COMPUTE_MICROVERSION}"
    elif given.get("revision") is not None:
        headers["If-Match"] = f"revision_number={given['revision']}"
    return adapter.session.request(
        request_url(endpoint, given["service"], given["path"]),
        given["method"],
        params=[tuple(pair) for pair in given.get("query", ())],
        json=given.get("body"),
        headers=headers,
        auth=adapter.auth,
        authenticated=True,
        raise_exc=False,
        redirect=False,
        connect_retries=0,
        timeout=timeout_s,
        log=False,
    )


def _answer(response: Any) -> Json:
    body: Any = None
    fault: HttpFault | None = None
    detail = ""
    if response.content:
        with contextlib.suppress(ValueError):
            body = response.json() if len(response.content) <= BODY_BYTES_MAX else None
        if not isinstance(body, dict):
            body, kind = None, response.headers.get("Content-Type", "no type")
            detail = f"not JSON but {kind}"
            fault = HttpFault.NOT_JSON if response.status_code < 400 else None

    retry = response.headers.get("Retry-After", "")
    retry_after_s = int(retry) if retry.isdigit() and len(retry) < 7 else None
    return {"status": response.status_code, "body": body, "fault": fault, "detail": detail, "retry_after_s": retry_after_s}


def _no_answer(fault: HttpFault, detail: str) -> Json:
    return {"status": 0, "body": None, "fault": fault, "detail": detail, "retry_after_s": None}


def _fault(raised: Exception) -> Json:
    """What went wrong on the way, as one of our fault names."""
    if isinstance(raised, _SettingsError):
        return _no_answer(HttpFault.SETTINGS, _short(str(raised)))
    names = [cls.__name__ for cls in type(raised).__mro__]
    kind = next((meant for name, meant in _KINDS if name in names), HttpFault.LIBRARY)
    text = str(raised) if kind is not HttpFault.LIBRARY or names[0].endswith("Error") else ""
    status = getattr(raised, "http_status", 0)
    if kind is HttpFault.UNREACHABLE and isinstance(status, int) and status >= 500:
        text = f"Keystone answers HTTP {status}"
    return _no_answer(kind, _distrusted(raised) or _short(" ".join(f"{names[0]}: {text}".split())))


def _distrusted(raised: BaseException | None) -> str:
    """Whose certificate is not accepted, and why; "" for other faults. The libraries nest that four deep."""
    server = ""
    while raised is not None:
        server = server or urlsplit(str(getattr(getattr(raised, "request", None), "url", ""))).netloc
        if isinstance(raised, ssl.SSLCertVerificationError):
            return f"the certificate of {server or 'the service'} is not accepted: {raised.verify_message}"
        raised = raised.__cause__ or raised.__context__
    return ""


def _short(detail: str) -> str:
    """The libraries nest their messages: what it is stands first, why stands last."""
    if len(detail) <= DETAIL_CHARS_MAX:
        return detail
    return f"{detail[: DETAIL_CHARS_MAX // 3]} ... {detail[-DETAIL_CHARS_MAX // 2 :]}"


_KINDS = (
    ("ModuleNotFoundError", HttpFault.SETTINGS),
    ("Unauthorized", HttpFault.CREDENTIALS),
    ("NotFound", HttpFault.CREDENTIALS),  # so Keystone answers for an application credential that was deleted
    ("SSLFailure", HttpFault.TLS),
    ("SSLError", HttpFault.TLS),
    ("ConnectTimeout", HttpFault.TIMEOUT),
    ("Timeout", HttpFault.TIMEOUT),
    ("ConnectionError", HttpFault.UNREACHABLE),
    ("ConnectFailure", HttpFault.UNREACHABLE),
    ("RetriableConnectionFailure", HttpFault.UNREACHABLE),
    ("HttpError", HttpFault.UNREACHABLE),
    ("DiscoveryFailure", HttpFault.UNREACHABLE),
    ("EndpointNotFound", HttpFault.NO_ENDPOINT),
    ("CatalogException", HttpFault.SETTINGS),
    ("ConfigException", HttpFault.SETTINGS),
    ("AuthPluginException", HttpFault.SETTINGS),
    ("ClientException", HttpFault.UNREACHABLE),
    ("OSError", HttpFault.UNREACHABLE),
)
"""Exceptions of openstacksdk, keystoneauth and requests by name, the first that fits: the libraries need not be imported to
tell."""


# ---- why a cloud's settings cannot be used ---------------------------------------------------------------------------


NAMES_MAX = 8
OVERRIDE = "OS_CLIENT_CONFIG_FILE"


class _SettingsError(Exception):
    """The settings of this host lack the cloud or the credentials."""


def why_not(cloud: str, fault: Exception) -> _SettingsError:
    """Why the library has refused a cloud's settings, found from the files themselves: openstacksdk passes over a file that it
    cannot read, and then says that the cloud was not found."""
    from openstack.config import loader

    override = os.environ.get(OVERRIDE)
    names = [override] if override else list(dict.fromkeys(loader.CONFIG_FILES))
    path = next((Path(name) for name in names if os.path.lexists(name)), None)  # the library reads one, the first
    if cloud == ENVIRONMENT:
        return _SettingsError(_library("the variables OS_AUTH_URL, OS_USERNAME, ... of this process", fault))
    if path is None:
        listed = ", ".join(name for name in names if override or name.endswith(".yaml"))
        return _SettingsError(f"there is no clouds.yaml; looked for {listed}")
    clouds, problem = _clouds(path)
    if problem:
        return _SettingsError(f"{path} {problem}")
    if cloud in clouds:
        return _SettingsError(_library(f"the entry {cloud} of {path}", fault))
    has = sorted(clouds)
    more = ", ..." if len(has) > NAMES_MAX else ""
    return _SettingsError(f"no cloud {cloud} in {path}; it has {', '.join(has[:NAMES_MAX]) or 'none'}{more}")


def _library(what: str, fault: Exception) -> str:
    """The library's own message where it is made for people."""
    if type(fault).__module__.partition(".")[0] in ("openstack", "keystoneauth1"):
        return f"{what} cannot be used: {' '.join(str(fault).split())}"
    return f"{what} cannot be understood ({type(fault).__name__})"


def _clouds(path: Path) -> tuple[tuple[str, ...], str]:
    """The names in a file, or what is wrong with it."""
    yaml: Any = importlib.import_module("yaml")
    try:
        value = yaml.safe_load(path.read_text(encoding="utf-8"))
    except OSError as fault:
        return (), f"cannot be read: {fault.strerror}"
    except UnicodeDecodeError:
        return (), "is not UTF-8 text"
    except yaml.YAMLError as fault:
        mark = getattr(fault, "problem_mark", None)
        where = f" (line {mark.line + 1}, column {mark.column + 1})" if mark is not None else ""
        return (), f"is not YAML{where}"
    clouds = value.get("clouds") if isinstance(value, dict) else None
    if not isinstance(clouds, dict):
        return (), "has no section clouds with names in it"
    return tuple(str(name) for name in clouds), ""


# ---- this host's identity: the config drive, otherwise the metadata service; absence is no fault ---------------------


DRIVES = ("/dev/disk/by-label/config-2", "/dev/disk/by-label/CONFIG-2")
MOUNTED = ("/mnt/config", "/run/cloud-init/config-drive", "/media/config-2")
METADATA = "http://169.254.169.254"
TIMEOUT_S = 3.0
META_DATA, NETWORK_DATA = "meta_data.json", "network_data.json"
NET = Path("/sys/class/net")
SIOCGIFHWADDR = 0x8927  # netdevice(7)

Documents = tuple[bytes, bytes]
"""meta_data.json and network_data.json; empty where there is none."""


def identify(metadata_url: str = "") -> Identity:
    """This host. `metadata_url` replaces the address of the metadata service (STANDFAST_METADATA_URL)."""
    url = metadata_url or os.environ.get("STANDFAST_METADATA_URL", METADATA)
    documents = from_drive() if url == METADATA else (b"", b"")
    if not documents[1]:
        documents = _from_service(url)
    return own_identity(cards(), *documents)


def cards(root: Path = NET) -> tuple[tuple[str, str], ...]:
    """(name, MAC) of the network cards: devices with hardware (real or virtio) behind them; where there are none, as in a
    container, all devices. The kernel is asked, not sysfs alone, which may be that of another network namespace."""
    found = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError):
                answer = fcntl.ioctl(probe, SIOCGIFHWADDR, struct.pack("256s", name.encode()[:15]))
                found.append((name, answer[18:24].hex(":")))
    hardware = [card for card in found if _is_hardware(root / card[0], card[1])]
    return tuple(hardware or found)


def _is_hardware(device: Path, mac: str) -> bool:
    try:
        return (device / "device").exists() and (device / "address").read_text().strip() == mac
    except OSError:
        return False


def from_drive(drives: tuple[str, ...] = DRIVES, mounted: tuple[str, ...] = MOUNTED) -> Documents:
    """The config drive, where it is mounted already, else mounted for a moment (read-only; needs root)."""
    for place in mounted:
        documents = _read(Path(place))
        if documents[1]:
            return documents
    for drive in drives:
        if os.path.exists(drive):
            return _mount(drive)
    return b"", b""


def _from_service(url: str) -> Documents:
    """The metadata service. Never through a proxy: the address is the link's own."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def fetch(name: str) -> bytes:
        with contextlib.suppress(OSError, ValueError), opener.open(f"{url}/openstack/latest/{name}", timeout=TIMEOUT_S) as answer:
            return bytes(answer.read(DATA_BYTES_MAX))
        return b""

    network = fetch(NETWORK_DATA)
    return fetch(META_DATA) if network else b"", network


def _mount(drive: str) -> Documents:
    with tempfile.TemporaryDirectory(prefix="standfast-config-") as place:
        try:
            options = "ro,nosuid,nodev,noexec"
            subprocess.run(["mount", "-o", options, drive, place], check=True, capture_output=True, timeout=TIMEOUT_S)
        except (OSError, subprocess.SubprocessError):
            return b"", b""
        try:
            return _read(Path(place))
        finally:
            subprocess.run(["umount", "-l", place], check=False, capture_output=True, timeout=TIMEOUT_S)


def _read(place: Path) -> Documents:
    def read(name: str) -> bytes:
        with contextlib.suppress(OSError), open(place / "openstack" / "latest" / name, "rb") as file:
            return file.read(DATA_BYTES_MAX)
        return b""

    return read(META_DATA), read(NETWORK_DATA)


# ---- the process -----------------------------------------------------------------------------------------------------


THREADS = 8
LINE_BYTES_MAX = 1 << 20


class Worker:
    """Reads lines, answers lines. Invariant: every line that is read gives exactly one answer."""

    def __init__(self, out: IO[bytes]) -> None:
        self._out = out
        self._lock = threading.Lock()
        self._clouds: dict[str, Cloud] = {}
        self._threads = ThreadPoolExecutor(THREADS, "call")

    def serve(self, lines: IO[bytes]) -> None:
        while line := lines.readline(LINE_BYTES_MAX):
            given: Json = json.loads(line)
            work: Callable[[Json], Json] = self._identify
            if "identify" not in given:
                work = self._clouds.setdefault(given["cloud"], Cloud(given["cloud"])).call
            self._threads.submit(self._carry_out, work, given)

    @staticmethod
    def _identify(_given: Json) -> Json:
        found = identify()
        return {"server": found.server, "nics": [[nic.name, nic.mac, nic.port] for nic in found.nics]}

    def _carry_out(self, work: Callable[[Json], Json], given: Json) -> None:
        try:
            answer = work(given)
        except Exception as bug:
            answer = _no_answer(HttpFault.LIBRARY, repr(bug)[:DETAIL_CHARS_MAX])
        data = json.dumps({"id": given["id"], **answer}, separators=(",", ":")).encode() + b"\n"
        with self._lock:
            self._out.write(data)
            self._out.flush()


def main() -> int:
    call_process("cloud")
    out = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # whatever a library prints is no answer
    Worker(out).serve(sys.stdin.buffer)
    sys.stderr.flush()
    os._exit(0)  # a call that hangs delays nothing


if __name__ == "__main__":
    main()
