"""Every command and every driver of docs/clouds.md is typed on live hosts, or the page marks it as untried."""

from standfast.base.routed_by import DriverName
from tests.live.rigs.cloud_guide import GUIDE, INIT_BY_VARIANT, TYPED
from tests.unit.documented_commands import commands_on_page


def test_each_command_of_the_cloud_guide_is_typed_or_marked_as_untried() -> None:
    page = GUIDE.read_text()
    untried = "\n".join(line for line in page.splitlines() if "(*untried*)" in line)
    typed = "\n".join(TYPED)
    commands = [
        each for each in commands_on_page(page) if each.text not in untried and each.text != "crm cluster init --routed-by"
    ]
    assert len(commands) > 10
    assert [text for text, may_be_incomplete in commands if text not in (typed if may_be_incomplete else TYPED)] == []


def test_cloud_guide_creates_a_cluster_with_each_driver() -> None:
    assert set(DriverName) <= INIT_BY_VARIANT.keys()
    assert [line for line in INIT_BY_VARIANT.values() if f"    {line}\n" not in GUIDE.read_text()] == []
