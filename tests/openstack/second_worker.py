"""A second API worker of the lab's Neutron: another process on the same database, as every real cloud has."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.lab_network import wait_until
from standfast.lab.namespaces import ending_with_parent
from tests.openstack_lab.service_processes import HERE, START_S


@contextlib.contextmanager
def second_worker() -> Iterator[int]:
    """Yield the worker's port on loopback."""
    run = Path(os.environ["OS_CLIENT_CONFIG_FILE"]).parents[1]
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    variables = {
        "OPENSTACK_LAB_RUN": str(run),
        "OS_NEUTRON_CONFIG_FILES": "neutron.conf;neutron-ovn.conf" if os.environ.get("OPENSTACK_OVN") else "neutron.conf",
        "PYTHONPATH": str(HERE / "neutron_plugin"),
        "TMPDIR": str(run / "tmp"),
        "XDG_CACHE_HOME": str(run / "cache"),
    }
    command = ending_with_parent([os.environ["OPENSTACK_PYTHON"], str(HERE / "openstack_services.py"), "neutron", str(port)])

    def listens() -> bool:
        assert worker.poll() is None, f"see {run}/logs/second-neutron.log"
        with socket.socket() as line:
            return line.connect_ex(("127.0.0.1", port)) == 0

    with (run / "logs" / "second-neutron.log").open("ab") as log:
        worker = subprocess.Popen(command, cwd=run, env=variables, stdout=log, stderr=log, start_new_session=True)
    try:
        wait_until("the second worker listens", listens, START_S, 0.2)
        yield port
    finally:
        worker.kill()
        worker.wait()
