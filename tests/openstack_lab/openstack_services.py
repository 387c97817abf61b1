"""The services of the lab, as their own projects' WSGI applications in threaded HTTP servers on loopback.

    python openstack_services.py keystone|neutron PORT
    python openstack_services.py nova PORT PLACEMENT-PORT IMAGE-PORT

Runs in the services' virtual environment, with OPENSTACK_LAB_RUN naming the folder that holds etc/ and databases/. All of
Nova (API, conductor, scheduler, a host whose hypervisor is Nova's own fake one) and Placement are one process: messages go by
`fake://`, which stays in a process.

Neutron and Nova also answer below a prefix (/networking, /compute), as they do if a cloud has one web server for all services.
Below /pike, Nova has no later microversion than that release.
"""

# mypy: disable-error-code="import-not-found, import-untyped"
# (what it imports is in the services' own environment)
from __future__ import annotations

import contextlib
import json
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

RUN = Path(os.environ["OPENSTACK_LAB_RUN"])
ETC = RUN / "etc"
IMAGE_ID = "11111111-1111-4111-8111-111111111111"
PIKE = "2.53"


def serve(application: Any, port: int, by_prefix: dict[str, Any] | None = None) -> None:
    """Until the process ends."""
    from werkzeug import serving
    from werkzeug.middleware.dispatcher import DispatcherMiddleware

    class Handler(serving.WSGIRequestHandler):  # type: ignore[misc]
        protocol_version = "HTTP/1.1"

        def log_request(self, code: object = "-", size: object = "-") -> None:
            pass

    mounted = DispatcherMiddleware(application, by_prefix)
    server = serving.make_server("127.0.0.1", port, mounted, threaded=True, request_handler=Handler)
    server.daemon_threads = True
    server.serve_forever()


def let_writers_wait() -> None:
    """SQLite refuses at once, whatever the timeout, a transaction that has read and wants to write when another has written
    between (SQLITE_BUSY_SNAPSHOT), and oslo.db begins all of them as readers. So one that may write takes the lock when it
    begins, where SQLite does wait. What is refused all the same is a deadlock to the services, which try again."""
    import sqlalchemy
    from oslo_db.exception import DBDeadlock
    from oslo_db.sqlalchemy import enginefacade, exc_filters

    writers = threading.local()
    original = enginefacade._TransactionContext._produce_block

    @contextlib.contextmanager
    def produce_block(transaction: Any, /, *args: Any, **options: Any) -> Iterator[Any]:
        outer = getattr(writers, "is_here", False)
        writers.is_here = transaction.mode is enginefacade._WRITER
        try:
            with original(transaction, *args, **options) as block:
                yield block
        finally:
            writers.is_here = outer

    enginefacade._TransactionContext._produce_block = produce_block

    @sqlalchemy.event.listens_for(sqlalchemy.engine.Engine, "before_cursor_execute", retval=True)  # type: ignore[untyped-decorator, unused-ignore]
    def begin(_connection: Any, _cursor: Any, statement: str, parameters: Any, _context: Any, _many: bool) -> tuple[str, Any]:
        return "BEGIN IMMEDIATE" if statement == "BEGIN" and getattr(writers, "is_here", False) else statement, parameters

    @exc_filters.filters("sqlite", sqlalchemy.exc.OperationalError, r".*database is locked")  # type: ignore[untyped-decorator, unused-ignore]
    def locked(error: Exception, _match: Any, _engine: str, _is_disconnect: bool) -> None:
        raise DBDeadlock(error)


def keep_ovn_events_from_writing() -> None:
    """A request holds SQLite's only lock while it waits for the thread that talks to OVN. That thread would write a heartbeat
    now and then, and both would stand still for half a minute. Neutron's periodic task writes the same heartbeat."""
    from neutron.common.ovn.hash_ring_manager import HashRingManager
    from oslo_utils import timeutils

    get_node = HashRingManager.get_node
    HashRingManager.get_node = lambda ring, key: (get_node(ring, key)[0], timeutils.utcnow())


def keystone(port: int) -> None:
    os.environ["OS_KEYSTONE_CONFIG_DIR"] = str(ETC)
    let_writers_wait()
    from keystone.wsgi.api import application

    serve(application, port)


def neutron(port: int) -> None:
    os.environ |= {"OS_NEUTRON_CONFIG_DIR": str(ETC), "ASGI_WORKERS": "1"}  # ML2/OVN shares its events among so many
    let_writers_wait()
    from neutron.wsgi.api import application
    from sqlalchemy.orm import configure_mappers

    keep_ovn_events_from_writing()
    configure_mappers()  # else a list of ports, as the very first request, fails: its model lacks what others add to it
    serve(application, port, {"/networking": application})


def nova(port: int, placement_port: int, image_port: int) -> None:
    os.environ |= {"OS_PLACEMENT_CONFIG_DIR": str(ETC), "OS_NOVA_CONFIG_DIR": str(ETC)}
    files = [f"{sys.prefix}/etc/nova/api-paste.ini", str(ETC / "nova.conf")]  # the first has the application
    os.environ["OS_NOVA_CONFIG_FILES"] = ";".join(files)
    from nova import monkey_patch

    monkey_patch.patch(backend="threading")
    let_writers_wait()
    import os_vif
    from nova import context, objects, service
    from nova.api.openstack import wsgi_app
    from nova.objects import host_mapping
    from placement.wsgi.api import application as placement

    for other, its_port in ((placement, placement_port), (images, image_port)):
        threading.Thread(target=serve, args=(other, its_port), daemon=True).start()
    wsgi_app.init_global_data(files, "osapi_compute", "nova-api")
    objects.register_all()
    os_vif.initialize()
    for name in ("conductor", "scheduler", "compute"):
        part = service.Service.create(binary=f"nova-{name}", topic=name)
        if name == "compute":
            recall_guests(part.manager.driver)
        part.start()
    host_mapping.discover_hosts(context.get_admin_context())
    application = wsgi_app.init_application("osapi_compute", "nova-api")
    serve(application, port, {"/compute": application, "/pike": as_pike(application)})


def as_pike(application: Any) -> Any:
    """Nova itself refuses what is above its highest microversion, and answers as it did then for those below."""
    from nova.api.openstack import api_version_request

    request, newest = threading.local(), api_version_request.max_api_version()
    api_version_request.max_api_version = lambda: getattr(request, "highest", newest)

    def answer(environ: dict[str, Any], start_response: Callable[..., object]) -> Any:
        request.highest = api_version_request.APIVersionRequest(PIKE)
        try:
            return application(environ, start_response)
        finally:
            del request.highest

    return answer


def recall_guests(driver: Any) -> None:
    """The fake hypervisor keeps its guests in memory; the database has them from before."""
    from nova import context, objects
    from nova.virt import fake

    for guest in objects.InstanceList.get_by_host(context.get_admin_context(), "lab-host"):
        driver.instances[guest.uuid] = fake.FakeInstance(guest.name, guest.power_state, guest.uuid)


def images(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    """As much of an image service as Nova, Heat and Terraform ask before they build a server: one image."""
    image = {
        "id": IMAGE_ID,
        "name": "lab-image",
        "status": "active",
        "visibility": "public",
        "container_format": "bare",
        "disk_format": "raw",
        "size": 1048576,
        "min_disk": 0,
        "min_ram": 0,
        "tags": [],
        "created_at": "2020-01-01T00:00:00Z",
        "updated_at": "2020-01-01T00:00:00Z",
    }
    schema = {"name": "image", "properties": {key: {} for key in image}}
    path = environ["PATH_INFO"]
    body = json.dumps(schema if "schemas" in path else {"images": [image]} if path.endswith("/images") else image).encode()
    start_response("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return [body]


def main() -> None:
    name, *ports = sys.argv[1:]
    sys.argv = [f"{name}-api"]  # the services parse it, too
    start: dict[str, Callable[..., None]] = {"keystone": keystone, "neutron": neutron, "nova": nova}
    try:
        start[name](*map(int, ports))
    except BaseException:  # noqa: BLE001 - whatever it was, the process ends
        traceback.print_exc()
        os._exit(1)  # threads of a service that is half started would keep the process


if __name__ == "__main__":
    main()
