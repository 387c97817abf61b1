"""The engine gets the failover IPs of a CIB from a child process."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from standfast.base.failover_addresses import FailoverAddress
from standfast.base.report import Refused
from standfast.runtime.engine.list_failover_addresses import failover_addresses_in_xml

pytestmark = pytest.mark.slow

RESOURCES = """<resources><template id="t" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a">
<nvpair id="a1" name="cidr_netmask" value="64"/></instance_attributes></template>
<primitive id="vip" template="t" description="Zürich"><instance_attributes id="b"><nvpair id="b1" name="ip" value="fd00::1"/>
</instance_attributes></primitive><primitive id="other" class="ocf" provider="heartbeat" type="Dummy"/></resources>"""


def test_child_process_lists_the_addresses() -> None:
    assert failover_addresses_in_xml(RESOURCES) == (FailoverAddress("vip", ip_address("fd00::1"), 64),)


def test_join_is_refused_with_the_cause_if_the_child_process_fails() -> None:
    with pytest.raises(Refused) as refusal:
        failover_addresses_in_xml("<resources>")
    assert refusal.value.reports[0].code == "join.unchecked"
    assert "XMLSyntaxError" in refusal.value.reports[0].why
