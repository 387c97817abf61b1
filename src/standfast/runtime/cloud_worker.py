"""The worker process that calls the APIs of clouds. It exchanges JSON lines on stdin and stdout.

    > {"id": 1, "cloud": "lab", "service": "network", "method": "GET", "path": "/v2.0/ports", "query": [], "timeout_ms": 10000}
    < {"id": 1, "status": 200, "body": {...}, "fault": null, "detail": "", "retry_after_s": null}
    > {"id": 2, "identify": true}
    < {"id": 2, "server": "UUID", "nics": [["eth0", "fa:16:3e:...", "UUID"]]}
    > {"id": 3, "route": {"resource": "ha-vip", "ip": "203.0.113.7", "routed_by": "hetzner"}, "takes_route": false}
    < {"id": 3, "server": "42", "routed_to": "43", "fault": ""}

Calls run in threads, so a hanging call delays no other. The worker exits when stdin closes. It is started, as `python -m
standfast.runtime.cloud_worker`, only if `openstack-cloud` is set, if an address has `routed_by`, or by `crm openstack`.
No other process pays for importing an SDK. The packages openstack/ and clouds/ decide which requests to make.

OpenStack's credentials come from the usual sources (clouds.yaml, secure.yaml, OS_*) and stay in this process. No reply, error or
log line contains a header, a value from a file, or the text around a syntax error, because any of these could contain a password.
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

from standfast.base.routed_by import parse_routed_by
from standfast.clouds.routed_addresses import RoutedAddress
from standfast.openstack.openstack_effects import (
    METADATA_DOCUMENT_BYTES_MAX,
    CloudIdentity,
    HttpFault,
    OpenStackObject,
    host_identity_from_metadata,
)
from standfast.runtime.route_drivers.metadata_service import METADATA_SERVICE_URL, metadata_service_url
from standfast.runtime.route_drivers.route_calls import RouteCalls
from standfast.runtime.supervisor import set_process_name

ERROR_DETAIL_CHARS_MAX = 300
CLOUD_NAME_FOR_OS_VARIABLES = "envvars"
"""openstacksdk's name for the cloud that the OS_* environment variables describe."""

COMPUTE_MICROVERSION = "2.51"
"""The Nova API microversion to request (OpenStack Pike).

Fencing reads the events of server actions, and 2.51 is the first version that shows them to non-admin users.
"""

API_RESULT_PAGES_MAX = 200
RESPONSE_BODY_BYTES_MAX = 32 * 1024 * 1024

WATCH_PAUSE_S, WATCH_PAUSE_GROWTH = 0.05, 1.2
"""The pauses between the reads beside a watched update. They allow 8 reads in the first second, and 20 in ten seconds."""


class CloudApiClient:
    """The API sessions of one OpenStack cloud, shared between threads. Calls never raise: errors are part of the reply."""

    def __init__(self, name: str, explicit: OpenStackObject | None = None, more: OpenStackObject | None = None) -> None:
        """Store the cloud's settings. No file is read until the first API call.

        If `explicit` is given, it is used in place of the cloud's entry in clouds.yaml. `more` overrides individual settings
        of that entry.
        """
        self._name = name
        self._explicit = explicit
        self._more = more or {}
        self._lock = threading.Lock()
        self._adapters: dict[str, Any] = {}
        self._region: Any = None

    def call(self, given: OpenStackObject) -> OpenStackObject:
        """Send one API request to OpenStack and return the reply. Both use the JSON format that the module docstring shows."""
        try:
            adapter = self._adapter(given["service"])
            if given.get("is_watched"):
                return _send_watched_update(adapter, given)
            return fetch_all_pages(lambda each: _reply_from_response(_send_http_request(adapter, each)), given)
        except Exception as fault:
            return _reply_from_exception(fault)

    def _adapter(self, service: str) -> Any:
        with self._lock:
            if self._region is None:
                self._region = _load_cloud_region(self._name, self._explicit, self._more)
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


def _send_watched_update(adapter: Any, request: OpenStackObject) -> OpenStackObject:
    """Send an update, and read its object until the reply is there (openstack/crossed_writes.py). No read delays the reply."""
    is_answered = threading.Event()
    bodies: list[OpenStackObject] = []

    def watch() -> None:
        read = {"service": request["service"], "method": "GET", "path": request["path"], "timeout_ms": request["timeout_ms"]}
        pause_s = WATCH_PAUSE_S
        with contextlib.suppress(Exception):  # The update reports an outage.
            while not is_answered.wait(pause_s):
                reply = _reply_from_response(_send_http_request(adapter, read))
                if reply["status"] != 200 or reply["body"] is None:
                    return
                bodies.append(reply["body"])
                pause_s *= WATCH_PAUSE_GROWTH

    threading.Thread(target=watch, daemon=True).start()
    try:
        return _reply_from_response(_send_http_request(adapter, request)) | {"meanwhile": bodies[:]}
    finally:
        is_answered.set()


def _load_cloud_region(name: str, cloud_entry: OpenStackObject | None, overrides: OpenStackObject) -> Any:
    _stub_openstack_package()
    import openstack.config

    for library in ("openstack", "keystoneauth", "urllib3"):
        # Silence the OpenStack libraries, because their logs can quote a password from a malformed settings file.
        logging.getLogger(library).setLevel(logging.CRITICAL)
    with contextlib.suppress(ImportError):
        import urllib3

        urllib3.disable_warnings()
        # On Python 3.13, urllib3 refuses a plain private authority too (tls_contexts.py), and the SDK has no setting for that.
        vars(urllib3.util.ssl_)["VERIFY_X509_STRICT"] = 0
    if cloud_entry is not None:
        config = openstack.config.OpenStackConfig(app_name="standfast", load_yaml_config=False, load_envvars=False)
        return _load_region_preferring_keystone_v3(config, cloud_entry | overrides)
    try:
        config = openstack.config.OpenStackConfig(app_name="standfast")
        return _load_region_preferring_keystone_v3(config, {"cloud": name, **overrides})
    except Exception as fault:
        raise explain_settings_error(name, fault) from fault


def _load_region_preferring_keystone_v3(config: Any, options: OpenStackObject) -> Any:
    region = config.get_one(**options)
    url = str(region.config.get("auth", {}).get("auth_url") or "")
    if region.config.get("auth_type") == "password" and url.rstrip("/").endswith("/v3"):
        # Prefer the v3password auth plugin, which need not discover Keystone's API version.
        # If v3password rejects the settings, keep the generic password plugin.
        with contextlib.suppress(Exception):
            return config.get_one(**(options | {"auth_type": "v3password"}))
    return region


def _stub_openstack_package() -> None:
    """Speed up startup by putting an empty `openstack` package into sys.modules, unless the real one is already imported.

    This process needs only `openstack.config`. The real package would also import the code for every OpenStack
    service, which takes 0.12 s of the 0.27 s of CPU time.
    """
    if "openstack" in sys.modules:
        return
    spec = importlib.util.find_spec("openstack")
    if spec is None or spec.submodule_search_locations is None:
        return  # openstacksdk is not installed. The caller's import of it will report that.
    bare = types.ModuleType("openstack")
    bare.__path__ = list(spec.submodule_search_locations)
    bare.__spec__ = spec
    sys.modules["openstack"] = bare


def fetch_all_pages(send: Callable[[OpenStackObject], OpenStackObject], request: OpenStackObject) -> OpenStackObject:
    """Send the request, follow its pagination links, and return all pages merged into one reply.

    A cloud may paginate any list (pagination_max_limit in neutron.conf), and a partial list cannot prove that an item is
    absent. If a page fails, return that page's reply.
    """
    end_s = time.monotonic() + request["timeout_ms"] / 1000
    answer = send(request)
    page = answer
    for _ in range(API_RESULT_PAGES_MAX):
        links = [each for name, each in (page["body"] or {}).items() if name.endswith("_links") and isinstance(each, list)]
        following = [link["href"] for each in links for link in each if link.get("rel") == "next"]
        if request["method"] != "GET" or not following:
            return answer
        query = [pair for pair in request.get("query", ()) if pair[0] not in ("marker", "limit")]
        place = [pair for pair in parse_qsl(urlsplit(following[0]).query) if pair[0] in ("marker", "limit")]
        left_ms = max(1, int((end_s - time.monotonic()) * 1000))
        page = send(request | {"query": [*query, *place], "timeout_ms": left_ms})
        if page["status"] != 200 or not page["body"]:
            return page
        for name, each in page["body"].items():
            if isinstance(each, list) and not name.endswith("_links"):
                answer["body"].setdefault(name, []).extend(each)
    return _fault_reply(HttpFault.TIMEOUT, f"a list of over {API_RESULT_PAGES_MAX} pages")


def build_request_url(endpoint: str, service: str, path: str) -> str:
    """Return the URL for `path`. A catalogue endpoint may or may not include the API version and, for Nova, the project id."""
    if service == "network":
        return endpoint.removesuffix("/v2.0") + path
    if "/v2" not in endpoint:
        endpoint += "/v2.1"
    if path == "/":  # The path "/" asks for Nova's API versions, whose URL has no project id.
        endpoint = re.sub(r"(/v2(\.1)?)/[^/]+$", r"\1", endpoint)
    return endpoint + path


def _send_http_request(adapter: Any, request: OpenStackObject) -> Any:
    timeout_s = request["timeout_ms"] / 1000
    adapter.session.timeout = timeout_s  # This timeout also covers the request for a token.
    endpoint = str(adapter.get_endpoint() or "").rstrip("/")
    if not endpoint:
        from keystoneauth1.exceptions import EndpointNotFound

        raise EndpointNotFound(f"the catalogue has no {request['service']} endpoint for this region and interface")
    headers = {"Accept": "application/json"}
    if request["service"] != "network":
        headers["OpenStack-API-Version"] = f"compute {COMPUTE_MICROVERSION}"
    elif request.get("revision") is not None:
        headers["If-Match"] = f"revision_number={request['revision']}"
    return adapter.session.request(
        build_request_url(endpoint, request["service"], request["path"]),
        request["method"],
        params=[tuple(pair) for pair in request.get("query", ())],
        json=request.get("body"),
        headers=headers,
        auth=adapter.auth,
        authenticated=True,
        raise_exc=False,
        redirect=False,
        connect_retries=0,
        timeout=timeout_s,
        log=False,
    )


def _reply_from_response(response: Any) -> OpenStackObject:
    body: Any = None
    fault: HttpFault | None = None
    detail = ""
    if response.content:
        with contextlib.suppress(ValueError):
            body = response.json() if len(response.content) <= RESPONSE_BODY_BYTES_MAX else None
        if not isinstance(body, dict):
            body, kind = None, response.headers.get("Content-Type", "no type")
            detail = f"not JSON but {kind}"
            fault = HttpFault.NOT_JSON if response.status_code < 400 else None

    retry = response.headers.get("Retry-After", "")
    retry_after_s = int(retry) if retry.isdigit() and len(retry) < 7 else None
    return {"status": response.status_code, "body": body, "fault": fault, "detail": detail, "retry_after_s": retry_after_s}


def _fault_reply(fault: HttpFault, detail: str) -> OpenStackObject:
    return {"status": 0, "body": None, "fault": fault, "detail": detail, "retry_after_s": None}


def _reply_from_exception(exception: Exception) -> OpenStackObject:
    """Convert an exception from the OpenStack libraries into a reply with the matching HttpFault."""
    if isinstance(exception, _SettingsError):
        return _fault_reply(HttpFault.SETTINGS, _shorten_error_message(str(exception)))
    names = [cls.__name__ for cls in type(exception).__mro__]
    kind = next((meant for name, meant in _FAULT_BY_EXCEPTION if name in names), HttpFault.LIBRARY)
    text = str(exception) if kind is not HttpFault.LIBRARY or names[0].endswith("Error") else ""
    status = getattr(exception, "http_status", 0)
    if kind is HttpFault.UNREACHABLE and isinstance(status, int) and status >= 500:
        text = f"Keystone answers HTTP {status}"
    return _fault_reply(
        kind, _certificate_error_text(exception) or _shorten_error_message(" ".join(f"{names[0]}: {text}".split()))
    )


def _certificate_error_text(exception: BaseException | None) -> str:
    """Return which server's TLS certificate was rejected and why, or "" if `exception` has another cause.

    The whole chain of causes is searched, because the libraries wrap the certificate error four levels deep.
    """
    server = ""
    while exception is not None:
        server = server or urlsplit(str(getattr(getattr(exception, "request", None), "url", ""))).netloc
        if isinstance(exception, ssl.SSLCertVerificationError):
            return f"the certificate of {server or 'the service'} is not accepted: {exception.verify_message}"
        exception = exception.__cause__ or exception.__context__
    return ""


def _shorten_error_message(detail: str) -> str:
    """Shorten a long error message by cutting out its middle. The libraries put the error first and its root cause last."""
    if len(detail) <= ERROR_DETAIL_CHARS_MAX:
        return detail
    return f"{detail[: ERROR_DETAIL_CHARS_MAX // 3]} ... {detail[-ERROR_DETAIL_CHARS_MAX // 2 :]}"


_FAULT_BY_EXCEPTION = (
    ("ModuleNotFoundError", HttpFault.SETTINGS),
    ("Unauthorized", HttpFault.CREDENTIALS),
    ("NotFound", HttpFault.CREDENTIALS),  # Keystone returns 404 for a deleted application credential.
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
"""Maps the exception class names of openstacksdk, keystoneauth and requests to an HttpFault. The first match wins.

The table uses names so that the libraries need not be imported.
"""


# ---- why a cloud's settings cannot be used ---------------------------------------------------------------------------


CLOUD_NAMES_SHOWN_MAX = 8
CONFIG_FILE_VARIABLE = "OS_CLIENT_CONFIG_FILE"


class _SettingsError(Exception):
    """The cloud or its credentials are missing from this host's OpenStack settings."""


def explain_settings_error(cloud: str, fault: Exception) -> _SettingsError:
    """Inspect the settings files, and return an error that explains why openstacksdk rejected the cloud.

    The library itself silently skips an unreadable file and then only says that the cloud was not found.
    """
    from openstack.config import loader

    override = os.environ.get(CONFIG_FILE_VARIABLE)
    names = [override] if override else list(dict.fromkeys(loader.CONFIG_FILES))
    # openstacksdk reads only the first of these files that exists.
    path = next((Path(name) for name in names if os.path.lexists(name)), None)
    if cloud == CLOUD_NAME_FOR_OS_VARIABLES:
        return _SettingsError(_unusable_settings_message("the variables OS_AUTH_URL, OS_USERNAME, ... of this process", fault))
    if path is None:
        listed = ", ".join(name for name in names if override or name.endswith(".yaml"))
        return _SettingsError(f"there is no clouds.yaml; looked for {listed}")
    clouds, problem = _read_cloud_names(path)
    if problem:
        return _SettingsError(f"{path} {problem}")
    if cloud in clouds:
        return _SettingsError(_unusable_settings_message(f"the entry {cloud} of {path}", fault))
    has = sorted(clouds)
    more = ", ..." if len(has) > CLOUD_NAMES_SHOWN_MAX else ""
    return _SettingsError(f"no cloud {cloud} in {path}; it has {', '.join(has[:CLOUD_NAMES_SHOWN_MAX]) or 'none'}{more}")


def _unusable_settings_message(settings_source: str, fault: Exception) -> str:
    """Return the message for unusable OpenStack settings.

    `settings_source` says where the settings are, such as an entry of clouds.yaml. The text of `fault` is quoted only if it
    comes from the OpenStack libraries, whose messages are meant for users.
    """
    if type(fault).__module__.partition(".")[0] in ("openstack", "keystoneauth1"):
        return f"{settings_source} cannot be used: {' '.join(str(fault).split())}"
    return f"{settings_source} cannot be understood ({type(fault).__name__})"


def _read_cloud_names(path: Path) -> tuple[tuple[str, ...], str]:
    """Return the cloud names in a clouds.yaml file, and an error message ("" if the file is valid)."""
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


# ---- this host's identity, from the config drive or the metadata service (both are optional) -------------------------


CONFIG_DRIVE_DEVICES = ("/dev/disk/by-label/config-2", "/dev/disk/by-label/CONFIG-2")
CONFIG_DRIVE_MOUNTS = ("/mnt/config", "/run/cloud-init/config-drive", "/media/config-2")
METADATA_TIMEOUT_S = 3.0
META_DATA, NETWORK_DATA = "meta_data.json", "network_data.json"
SYSFS_NET_DIR = Path("/sys/class/net")
SIOCGIFHWADDR = 0x8927  # The ioctl that returns an interface's MAC address (netdevice(7)).

MetadataDocuments = tuple[bytes, bytes]
"""The contents of meta_data.json and network_data.json. A missing document is empty."""


def read_server_identity(metadata_url: str = "") -> CloudIdentity:
    """Return this host's OpenStack server id and ports. `metadata_url` or STANDFAST_METADATA_URL overrides the
    metadata service's URL.
    """
    url = metadata_url or metadata_service_url()
    documents = read_config_drive() if url == METADATA_SERVICE_URL else (b"", b"")
    if not documents[1]:
        documents = _read_metadata_service(url)
    return host_identity_from_metadata(network_cards(), *documents)


def network_cards(root: Path = SYSFS_NET_DIR) -> tuple[tuple[str, str], ...]:
    """Return (name, MAC) of each physical or virtio network card. If there is none, as in a container, return all interfaces.

    The list comes from the kernel, because sysfs may belong to another network namespace.
    """
    found = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError):
                answer = fcntl.ioctl(probe, SIOCGIFHWADDR, struct.pack("256s", name.encode()[:15]))
                found.append((name, answer[18:24].hex(":")))
    hardware = [card for card in found if _is_physical_or_virtio_nic(root / card[0], card[1])]
    return tuple(hardware or found)


def _is_physical_or_virtio_nic(device: Path, mac: str) -> bool:
    try:
        return (device / "device").exists() and (device / "address").read_text().strip() == mac
    except OSError:
        return False


def read_config_drive(
    drives: tuple[str, ...] = CONFIG_DRIVE_DEVICES, mount_points: tuple[str, ...] = CONFIG_DRIVE_MOUNTS
) -> MetadataDocuments:
    """Read the metadata from the config drive. If it is not mounted, mount it briefly and read-only, which requires root."""
    for place in mount_points:
        documents = _read_metadata_files(Path(place))
        if documents[1]:
            return documents
    for drive in drives:
        if os.path.exists(drive):
            return _mount_and_read_config_drive(drive)
    return b"", b""


def _read_metadata_service(url: str) -> MetadataDocuments:
    """Fetch the documents from the metadata service. Bypass any proxy, because the address is link-local."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def fetch(name: str) -> bytes:
        with (
            contextlib.suppress(OSError, ValueError),
            opener.open(f"{url}/openstack/latest/{name}", timeout=METADATA_TIMEOUT_S) as answer,
        ):
            return bytes(answer.read(METADATA_DOCUMENT_BYTES_MAX))
        return b""

    network = fetch(NETWORK_DATA)
    return fetch(META_DATA) if network else b"", network


def _mount_and_read_config_drive(drive: str) -> MetadataDocuments:
    with tempfile.TemporaryDirectory(prefix="standfast-config-") as place:
        try:
            options = "ro,nosuid,nodev,noexec"
            subprocess.run(["mount", "-o", options, drive, place], check=True, capture_output=True, timeout=METADATA_TIMEOUT_S)
        except (OSError, subprocess.SubprocessError):
            return b"", b""
        try:
            return _read_metadata_files(Path(place))
        finally:
            subprocess.run(["umount", "-l", place], check=False, capture_output=True, timeout=METADATA_TIMEOUT_S)


def _read_metadata_files(folder: Path) -> MetadataDocuments:
    def read(name: str) -> bytes:
        with contextlib.suppress(OSError), open(folder / "openstack" / "latest" / name, "rb") as file:
            return file.read(METADATA_DOCUMENT_BYTES_MAX)
        return b""

    return read(META_DATA), read(NETWORK_DATA)


# ---- the process -----------------------------------------------------------------------------------------------------


API_CALL_THREADS = 8
REQUEST_LINE_BYTES_MAX = 1 << 20

WorkerMessage = dict[str, Any]
"""A request or a reply of any kind that the module docstring shows."""


class CloudRequestServer:
    """Serves JSON requests, one per line. Invariant: every request gets exactly one reply."""

    def __init__(self, out: IO[bytes]) -> None:
        self._out = out
        self._lock = threading.Lock()
        self._clouds: dict[str, CloudApiClient] = {}
        self._routes = RouteCalls()
        self._threads = ThreadPoolExecutor(API_CALL_THREADS, "call")

    def serve(self, lines: IO[bytes]) -> None:
        while line := lines.readline(REQUEST_LINE_BYTES_MAX):
            given: WorkerMessage = json.loads(line)
            work: Callable[[WorkerMessage], WorkerMessage] = self._read_server_identity
            if "route" in given:
                work = self._call_provider
            elif "identify" not in given:
                work = self._clouds.setdefault(given["cloud"], CloudApiClient(given["cloud"])).call
            self._threads.submit(self._run_and_reply, work, given)

    def _call_provider(self, request: WorkerMessage) -> WorkerMessage:
        route = request["route"]
        address = RoutedAddress(route["resource"], route["ip"], parse_routed_by(route["routed_by"]))
        return self._routes.perform(
            address,
            takes_route=request["takes_route"],
            checks_power=request.get("checks_power", False),
            releases_route=request.get("releases_route", False),
        )._asdict()

    @staticmethod
    def _read_server_identity(_request: WorkerMessage) -> WorkerMessage:
        found = read_server_identity()
        return {"server": found.server, "nics": [[nic.name, nic.mac, nic.port] for nic in found.nics]}

    def _run_and_reply(self, function: Callable[[WorkerMessage], WorkerMessage], request: WorkerMessage) -> None:
        try:
            answer = function(request)
        except Exception as bug:
            answer = _fault_reply(HttpFault.LIBRARY, repr(bug)[:ERROR_DETAIL_CHARS_MAX])
        data = json.dumps({"id": request["id"], **answer}, separators=(",", ":")).encode() + b"\n"
        with self._lock:
            self._out.write(data)
            self._out.flush()


def main() -> int:
    set_process_name("cloud")
    out = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # Redirect stdout to stderr, so that nothing that a library prints gets mixed into the replies.
    CloudRequestServer(out).serve(sys.stdin.buffer)
    sys.stderr.flush()
    os._exit(0)  # Do not wait for threads with hanging calls.


if __name__ == "__main__":
    main()
