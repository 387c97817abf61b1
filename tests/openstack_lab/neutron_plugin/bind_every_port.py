"""An ML2 driver that binds every port. Without an agent, Neutron would bind none, and Nova could not build a server."""

# mypy: disable-error-code="import-not-found, import-untyped"
# The imported packages exist only in the services' virtual environment.
from __future__ import annotations

from typing import Any

from neutron_lib import constants
from neutron_lib.api.definitions import portbindings
from neutron_lib.plugins.ml2 import api


class BindEveryPort(api.MechanismDriver):  # type: ignore[misc]
    """Neutron finds this driver through the entry point in the folder next to this file."""

    def initialize(self) -> None:
        pass

    def bind_port(self, context: Any) -> None:
        segment = context.segments_to_bind[0]
        filtered = {portbindings.CAP_PORT_FILTER: True}
        context.set_binding(segment[api.ID], portbindings.VIF_TYPE_OVS, filtered, status=constants.PORT_STATUS_ACTIVE)
