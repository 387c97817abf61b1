"""Tests that external/sbd, as configured in SUSE's and Azure's guides, is translated to fence_sbd."""

from __future__ import annotations

from standfast.base.agent_names import effective_fence_agent, translate_glue_plugin_parameters

GIVEN = (("crashdump", "yes"), ("pcmk_delay_max", "15"), ("sbd_device", "/dev/a; /dev/b;"), ("timeout_bypass", "1"))


def test_external_sbd_is_translated_to_fence_sbd_with_renamed_parameters() -> None:
    assert effective_fence_agent("external/sbd") == "fence_sbd"
    assert translate_glue_plugin_parameters("external/sbd", GIVEN) == (
        ("crashdump", "yes"),
        ("pcmk_delay_max", "15"),
        ("devices", "/dev/a,/dev/b"),
    )


def test_ordinary_fence_agents_are_not_translated() -> None:
    assert effective_fence_agent("fence_ipmilan") == "fence_ipmilan"
    assert translate_glue_plugin_parameters("fence_sbd", GIVEN) is GIVEN
