"""Renders the options of base/option_table.py, and the parameters of all fencing devices, as Pacemaker's metadata.

crmsh and pcs read the tables as the metadata of Pacemaker's daemons (`pacemaker-controld metadata`). Users see them with
`crm_attribute --list-options`.

Does not own: the effect of an option.
"""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.option_table import PRIMITIVE_META, PROPERTIES_BY_DAEMON, Option
from standfast.base.releases import PACEMAKER_VERSION
from standfast.compat.result_xml import XmlBuilder


class Setting(NamedTuple):
    """The description of one setting.

    `kind` is boolean, select, time, integer, percentage, score or string. `part` is the Pacemaker daemon whose metadata lists
    the setting. `level` is "", "advanced" or "generated" (set by the cluster itself).
    """

    name: str
    part: str
    kind: str
    default: str
    text: str
    choices: tuple[str, ...] = ()
    level: str = ""


_METADATA_TYPE_BY_KIND = {"text": "string", "bool": "boolean", "choice": "select", "wait": "time", "count": "integer"}


def _as_setting(name: str, option: Option, part: str = "") -> Setting:
    kind = _METADATA_TYPE_BY_KIND.get(option.kind, option.kind)
    choices = option.choices if option.kind == "choice" else ()
    return Setting(name, part, kind, option.default, option.summary, choices, option.level)


CLUSTER_OPTIONS_FOR_METADATA = tuple(
    _as_setting(name, option, part) for part, options in PROPERTIES_BY_DAEMON.items() for name, option in options.items()
)
"""The cluster options under their old and new names. pcs refuses any option that is not listed."""

PRIMITIVE_OPTIONS = tuple(_as_setting(name, option) for name, option in PRIMITIVE_META.items())


_FENCE_AGENT_ACTIONS = ("reboot", "off", "on", "list", "monitor", "status")
FENCING_PARAMETERS = (
    Setting("pcmk_host_argument", "fenced", "string", "port", "The parameter that tells the device which node", level="advanced"),
    Setting("pcmk_host_map", "fenced", "string", "", "What the device calls the nodes: node1:5;node2:7,8"),
    Setting("pcmk_host_list", "fenced", "string", "", "The nodes that the device can fence: node1,node2"),
    Setting("pcmk_host_check", "fenced", "select", "", "How it is found out which nodes the device can fence",
            ("dynamic-list", "static-list", "status", "none")),
    Setting("pcmk_delay_max", "fenced", "time", "0s", "Wait up to this long, by chance, before fencing"),
    Setting("pcmk_delay_base", "fenced", "string", "0s", "Wait this long before fencing; for some nodes: node1:0s;node2:10s"),
    Setting("pcmk_action_limit", "fenced", "integer", "1", "How many actions the device may do at a time; -1 means no limit"),
    Setting("pcmk_off_verify", "fenced", "boolean", "true", "Let off fail if the status then says on", level="advanced"),
    *(Setting(f"pcmk_{name}_action", "fenced", "string", name, f"What to call instead of {name}", level="advanced")
      for name in _FENCE_AGENT_ACTIONS),
    *(Setting(f"pcmk_{name}_timeout", "fenced", "time", "60s", f"How long {name} may take, instead of stonith-timeout",
              level="advanced") for name in _FENCE_AGENT_ACTIONS),
    *(Setting(f"pcmk_{name}_retries", "fenced", "integer", "2", f"How often {name} is tried at most", level="advanced")
      for name in _FENCE_AGENT_ACTIONS),
)  # fmt: skip
SETTINGS_BY_CATEGORY = {
    "cluster": ("cluster-options", "Options of the whole cluster", CLUSTER_OPTIONS_FOR_METADATA),
    "primitive": ("primitive-meta", "Meta-attributes of resources", PRIMITIVE_OPTIONS),
    "fencing": ("fencing-attributes", "Parameters that every fencing device understands", FENCING_PARAMETERS),
}
"""Maps each category of settings (cluster, primitive, fencing) to (its name in the XML metadata, its title, its settings)."""


def add_settings_metadata(
    tree: XmlBuilder, name: str, title: str, settings: tuple[Setting, ...], *, attributes: bool = True
) -> None:
    """Add the settings to the XML `tree`, in the format of a resource agent's metadata.

    If `attributes` is true, each parameter also gets the XML attributes `advanced` and `generated`. Pacemaker 2.1's schema
    does not allow those two.
    """
    with tree.open("resource-agent", name=name, version=PACEMAKER_VERSION):
        tree.text("version", "1.1")
        tree.text("longdesc", title, lang="en")
        tree.text("shortdesc", title, lang="en")
        with tree.open("parameters"):
            for item in settings:
                flags = {"advanced": str(int(item.level == "advanced")), "generated": str(int(item.level == "generated"))}
                with tree.open("parameter", name=item.name, **(flags if attributes else {})):
                    tree.text("longdesc", item.text, lang="en")
                    tree.text("shortdesc", item.text, lang="en")
                    kind = "integer" if item.kind == "score" else item.kind
                    if item.choices:
                        with tree.open("content", type=kind, default=item.default or None):
                            for choice in item.choices:
                                tree.add_empty_element("option", value=choice)
                    else:
                        tree.add_empty_element("content", type=kind, default=item.default or None)
