"""`crm script run health` checks the cluster, as in crmsh."""

from __future__ import annotations

from standfast.web.crm_commands import built_in_scripts
from tests.support.small_site import FailingAgents, small_site


def test_health_script_names_a_failure_and_has_no_form_on_the_page() -> None:
    site = small_site()
    site.part(FailingAgents).fail("mail", "monitor", 1, "the queue is corrupt")
    site.run(11)
    is_good, _, said = site.shell.crm("n1", "script", "run", "health")
    assert not is_good
    assert "the queue is corrupt" in said
    assert "health" not in built_in_scripts()
