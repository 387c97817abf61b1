"""Tests that code outside the scheduler reads cluster options exactly as the scheduler does.

Otherwise one component could release an address that the other expects to keep running.
"""

from __future__ import annotations

from itertools import count

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from lxml import etree

from standfast.base.configuration_reader import LocalTime
from standfast.cib.element_lookup import option_value_in_section
from standfast.scheduler.cluster_model import Cluster
from standfast.scheduler.cluster_options import option_value
from standfast.scheduler.flags_and_policies import QuorumPolicy
from standfast.scheduler.settings import Settings
from standfast.scheduler.unpack.unpack_cluster_options import unpack_options_and_defaults

SCORES = (None, "0", "5", "-3", "+7", "INFINITY", "-INFINITY", "12abc", "high")
NAMES = ("fencing-enabled", "stonith-enabled", "no-quorum-policy", "maintenance-mode", "start-failure-is-fatal", "batch-limit")
VALUES = ("true", "FALSE", "Off", "maybe", "", "Ignore", "freeze", "stop", "12", "#default")

Sets = list[tuple[str | None, list[tuple[str, str]]]]


def cib_with(sets: Sets) -> etree._Element:
    root = etree.Element("cib")
    options = etree.SubElement(etree.SubElement(root, "configuration"), "crm_config")
    ids = count()
    for number, (score, pairs) in enumerate(sets):
        block = etree.SubElement(options, "cluster_property_set", id="cib-bootstrap-options" if number == 2 else f"set-{number}")
        if score is not None:
            block.set("score", score)
        for name, value in pairs:
            etree.SubElement(block, "nvpair", id=f"pair-{next(ids)}", name=name, value=value)
    return root


PAIR = st.tuples(st.sampled_from(NAMES), st.sampled_from(VALUES))


@given(st.lists(st.tuples(st.sampled_from(SCORES), st.lists(PAIR, max_size=4)), max_size=4))
@example([(None, [("no-quorum-policy", "stop")]), (None, [("no-quorum-policy", "ignore")])])
@example([(None, [("stonith-enabled", "maybe")])])
@example([(None, [("stonith-enabled", "false"), ("fencing-enabled", "true")])])
def test_option_value_function_returns_the_same_values_as_the_scheduler_reads(sets: Sets) -> None:
    root = cib_with(sets)
    cluster = Cluster(root, 0)
    unpack_options_and_defaults(cluster)

    assert {name: option_value_in_section(root, "crm_config", name) for name in NAMES} == {
        name: cluster.raw_options.get(name) for name in NAMES
    }
    assert {name: option_value(root, name) for name in cluster.options} == cluster.options
    assert Settings(root, LocalTime(0)).keeps_resources_without_quorum == (
        cluster.policy in (QuorumPolicy.IGNORE, QuorumPolicy.FREEZE)
    )


@pytest.mark.parametrize("tag", ["cib", "configuration"])
def test_option_value_function_accepts_a_cib_or_a_configuration_element(tag: str) -> None:
    root = cib_with([(None, [("stonith-enabled", "Off")])])
    found = root if tag == "cib" else root[0]
    assert option_value(found, "fencing-enabled") == "false"
