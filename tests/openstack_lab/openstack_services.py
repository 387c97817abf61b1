"""Runs the upstream WSGI applications of the OpenStack services in threaded HTTP servers on loopback.

    python openstack_services.py keystone|neutron PORT
    python openstack_services.py nova PORT PLACEMENT-PORT IMAGE-PORT

Runs in the services' virtual environment, with OPENSTACK_LAB_RUN naming the folder that holds etc/. All of
Nova (API, conductor, scheduler, and a compute host with the fake hypervisor) and Placement share one process, because the
`fake://` message transport works only within a process.

Neutron and Nova also answer below a prefix (/networking, /compute), as they do if a cloud has one web server for all services.
Below /pike, Nova offers only the microversions of the Pike release.
"""

# mypy: disable-error-code="import-not-found, import-untyped"
# The imported packages exist only in the services' virtual environment.
from __future__ import annotations

import json
import os
import sys
import threading
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

RUN = Path(os.environ["OPENSTACK_LAB_RUN"])
ETC = RUN / "etc"
IMAGE_ID = "11111111-1111-4111-8111-111111111111"
PIKE = "2.53"


def serve(application: Any, port: int, by_prefix: dict[str, Any] | None = None) -> None:
    """Serve a WSGI application on `port` until the process exits. `by_prefix` maps URL prefixes to further applications."""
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


def keystone(port: int) -> None:
    os.environ["OS_KEYSTONE_CONFIG_DIR"] = str(ETC)
    from keystone.wsgi.api import application

    serve(application, port)


def neutron(port: int) -> None:
    os.environ |= {"OS_NEUTRON_CONFIG_DIR": str(ETC), "ASGI_WORKERS": "1"}  # ML2/OVN divides its events among this many workers
    from neutron.wsgi.api import application
    from sqlalchemy.orm import configure_mappers

    configure_mappers()  # otherwise listing ports fails if it is the first request, because the port model is still incomplete
    serve(application, port, {"/networking": application})


def nova(port: int, placement_port: int, image_port: int) -> None:
    os.environ |= {"OS_PLACEMENT_CONFIG_DIR": str(ETC), "OS_NOVA_CONFIG_DIR": str(ETC)}
    files = [f"{sys.prefix}/etc/nova/api-paste.ini", str(ETC / "nova.conf")]  # api-paste.ini defines the WSGI application
    os.environ["OS_NOVA_CONFIG_FILES"] = ";".join(files)
    from nova import monkey_patch

    monkey_patch.patch(backend="threading")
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
    """Wrap Nova's application so that its highest microversion is that of the Pike release.

    Nova itself then refuses later microversions, and answers earlier ones as Pike did.
    """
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
    """Restore the fake hypervisor's guests from the saved database, because it keeps them only in memory."""
    from nova import context, objects
    from nova.virt import fake

    for guest in objects.InstanceList.get_by_host(context.get_admin_context(), "lab-host"):
        driver.instances[guest.uuid] = fake.FakeInstance(guest.name, guest.power_state, guest.uuid)


def images(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    """Serve a stub image API with one image. That is all that Nova, Heat and Terraform need to build a server."""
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
    sys.argv = [f"{name}-api"]  # the services parse sys.argv too
    start: dict[str, Callable[..., None]] = {"keystone": keystone, "neutron": neutron, "nova": nova}
    try:
        start[name](*map(int, ports))
    except BaseException:  # noqa: BLE001 - whatever it was, the process ends
        traceback.print_exc()
        os._exit(1)  # the threads of a half-started service would keep the process alive


if __name__ == "__main__":
    main()
