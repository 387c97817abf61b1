"""Create a service's empty databases. Run `python empty_databases.py keystone|neutron|nova` in the services' venv.

This script calls the functions behind the *-manage commands directly, because each command takes seconds to start.
OPENSTACK_LAB_RUN names the folder that contains etc/.
"""

# mypy: disable-error-code="import-not-found, import-untyped"
# The imported packages exist only in the services' virtual environment.
from __future__ import annotations

import configparser
import os
import sys
from pathlib import Path

ETC = Path(os.environ["OPENSTACK_LAB_RUN"]) / "etc"


def keystone() -> None:
    """Create Keystone's database with the user and project `admin`, the default roles, and Keystone's own catalogue entry."""
    import keystone.server
    from keystone.cmd.bootstrap import Bootstrapper
    from keystone.common import sql
    from keystone.common.sql import upgrades

    keystone.server.configure(config_files=[str(ETC / "keystone.conf")])
    sql.initialize()
    upgrades.offline_sync_database_to_version()
    first = Bootstrapper()
    first.admin_username = first.project_name = first.admin_role_name = "admin"
    first.admin_password = os.environ["OPENSTACK_LAB_PASSWORD"]
    first.service_name, first.region_id = "keystone", "RegionOne"
    first.public_url = first.internal_url = keystone.conf.CONF.public_endpoint + "/v3"
    first.bootstrap()


def neutron() -> None:
    """Create Neutron's database from its models. That is quicker than replaying its migrations."""
    from neutron.db.migration.models import head
    from neutron_lib.db import model_base
    from sqlalchemy import create_engine

    assert head
    settings = configparser.ConfigParser()
    settings.read(ETC / "neutron.conf")
    model_base.BASEV2.metadata.create_all(create_engine(settings["database"]["connection"]))


def nova() -> None:
    """Create Nova's databases with one cell, plus cell0 for servers that could not be scheduled."""
    from nova import monkey_patch

    monkey_patch.patch(backend="threading")
    import nova.conf
    from nova import config, context, objects
    from nova.db import migration

    config.parse_args(["nova-manage"], default_config_files=[str(ETC / "nova.conf")])
    objects.register_all()
    migration.db_sync(database="api")
    first = nova.conf.CONF.database.connection
    unplaced = first.replace("/nova?", "/nova_cell0?")
    for uuid, name, messages, database in (
        (objects.CellMapping.CELL0_UUID, "cell0", "none:///", unplaced),
        ("33333333-3333-4333-8333-333333333333", "cell1", "fake:///", first),
    ):
        cell = objects.CellMapping(
            context.get_admin_context(), uuid=uuid, name=name, transport_url=messages, database_connection=database
        )
        cell.create()
        with context.target_cell(context.get_admin_context(), cell) as in_cell:
            migration.db_sync(database="main", context=in_cell)


def main() -> None:
    service = sys.argv[1]
    sys.argv = [f"{service}-manage"]  # the services parse sys.argv too
    {"keystone": keystone, "neutron": neutron, "nova": nova}[service]()


if __name__ == "__main__":
    main()
