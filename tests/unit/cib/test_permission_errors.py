"""Tests that an ACL error names the element to which access was denied."""

from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.cib.access_control_lists import permission_error


@pytest.mark.parametrize(("xml", "named"), [("<resources/>", "<resources>"), ('<group id="shop"/>', "<group id='shop'>")])
def test_acl_error_names_the_denied_element_and_its_id_if_it_has_one(xml: str, named: str) -> None:
    refusal = permission_error(SimpleNamespace(user="anna"), "change", etree.fromstring(xml))

    assert refusal.reports[0].why.endswith(f"anna change {named}")
