"""Tests for which resources `crm resource cleanup NAME` affects, for each kind of resource."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.cib.element_lookup import is_history_entry_of_any_resource, resource_ids_affected_by_cleanup

CIB = etree.fromstring("""<cib><configuration><resources>
  <primitive id="ip"/>
  <group id="g"><primitive id="a"/><primitive id="b"/></group>
  <clone id="c"><primitive id="db"/></clone>
  <master id="m"><group id="mg"><primitive id="x"/><primitive id="y"/></group></master>
  <bundle id="web"><docker image="i"/><primitive id="httpd"/></bundle>
</resources><tags><tag id="t"><obj_ref id="ip"/><obj_ref id="c"/></tag></tags></configuration></cib>""")


@pytest.mark.parametrize(
    ("name", "only", "whole"),
    [
        ("ip", "ip", "ip"),
        ("g", "a b", "a b"),
        ("a", "a", "a b"),
        ("c", "db", "db"),
        ("db:0", "db", "db"),
        ("m", "x y", "x y"),
        ("mg:1", "x y", "x y"),
        ("y", "y", "x y"),
        ("web", "web httpd", "web httpd"),
        ("httpd", "httpd", "web httpd"),
        ("t", "ip db", "ip db"),
        ("gone", "gone", "gone"),
    ],
)
def test_resource_name_expands_to_the_primitives_it_contains(name: str, only: str, whole: str) -> None:
    assert (resource_ids_affected_by_cleanup(CIB, name), resource_ids_affected_by_cleanup(CIB, name, whole=True)) == (
        tuple(only.split()),
        tuple(whole.split()),
    )


def test_history_of_a_clone_instance_or_bundle_replica_belongs_to_its_resource() -> None:
    of = resource_ids_affected_by_cleanup(CIB, "web")
    assert all(
        is_history_entry_of_any_resource(name, of) for name in ("httpd", "httpd:1", "web-docker-0", "web-ip-172.16.0.7", "web-1")
    )
    assert not any(is_history_entry_of_any_resource(name, of) for name in ("web-server", "ip", "httpd-2-x", "webby-0"))
    assert is_history_entry_of_any_resource("db:1", resource_ids_affected_by_cleanup(CIB, "db:0")), (
        "instances of a clone have one history on each node"
    )
