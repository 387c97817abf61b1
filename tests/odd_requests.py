"""Generates malformed requests for the local APIs from a seed. Each is a valid request with some of its values replaced."""

from __future__ import annotations

import copy
import random
import re
from collections.abc import Iterator

from standfast.api.request_fields import COMMON_FIELDS, FIELDS

ODD_TEXTS = (
    "", " ", "\0", "dummy\x1b[0m", "a\nb", "'", '"', "'\"", "\\", "]", "<", "&", "%s{0}", "²", "٣", "ä", "\ufffe", "\u202e", "-1",
    "0", "1", "2", "9" * 30, "9" * 900, "9" * 5000, "x" * 300, "x" * 70_000, "dummy" + ":1" * 500, "dummy:0", "dummy", "loop",
    "n1", "n2", "n9", "true", "INFINITY", "1e999", "nan", "value++", "/", "..", "//*", "/cib", "//@id", "status", "cib",
)  # fmt: skip
ODD_VALUES = (
    *ODD_TEXTS, None, True, False, -1, 0, 1, 2, 2**31, 2**32 - 1, 2**32, 2**63, 2**64 - 1, -(2**63), 0.5, 1e308, 1e-300,
    [], {}, [[]], [None], [{}], ["x"], [1], {"a": {}},
)  # fmt: skip
PRIMITIVE = (
    '<primitive id="odd" class="ocf" provider="pacemaker" type="Dummy"><meta_attributes id="odd-m">'
    '<nvpair id="odd-p" name="priority" value="1"/></meta_attributes>'
    '<operations><op id="odd-o" name="monitor" interval="10s" timeout="20s"/></operations></primitive>'
)
NODE_STATE = (
    '<node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">'
    '<transient_attributes id="1"><instance_attributes id="status-1">'
    '<nvpair id="count" name="fail-count-dummy#monitor_10000" value="1"/></instance_attributes></transient_attributes>'
    '<lrm id="1"><lrm_resources><lrm_resource id="dummy" class="ocf" provider="pacemaker" type="Dummy">'
    '<lrm_rsc_op id="dummy_last_failure_0" operation="monitor" interval="10000" call-id="4" rc-code="1" op-status="0"'
    ' transition-key="1:1:0:x" last-rc-change="5"/></lrm_resource></lrm_resources></lrm></node_state>'
)
DOCUMENT = (
    '<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0" dc-uuid="1"><configuration><crm_config/>'
    f'<nodes><node id="1" uname="n1"/></nodes><resources>{PRIMITIVE}</resources><constraints/></configuration>'
    f"<status>{NODE_STATE}</status></cib>"
)
OPTIONS = (
    "node-action-limit", "load-threshold", "batch-limit", "cluster-delay", "cluster-recheck-interval", "stonith-timeout",
    "stonith-watchdog-timeout", "stonith-max-attempts", "dc-version", "transition-delay", "pe-input-series-max",
)  # fmt: skip


def _merge(scope: str, xml: str) -> dict:
    return {"operations": [{"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}]}


def _option(name: str) -> dict:
    pair = f'<nvpair id="odd-{name}" name="{name}" value="10"/>'
    return _merge("crm_config", f'<cluster_property_set id="odd-options">{pair}</cluster_property_set>')


VALID: dict[str, list[dict]] = {
    "cib.apply": [
        _merge("resources", PRIMITIVE),
        _merge("status", NODE_STATE),
        _merge("status", NODE_STATE),
        _merge("nodes", '<node id="9" uname="n9"/>'),
        _merge("tags", '<tag id="loop"><obj_ref id="loop"/></tag>'),
        _merge("cib", '<cib admin_epoch="2147483647" epoch="2147483647"/>'),
        *map(_option, OPTIONS),
        {"operations": [{"kind": "delete", "xpath": "//primitive[@id='odd']", "multiple": True}]},
        {"operations": [{"kind": "replace", "scope": "resources", "xml": PRIMITIVE}], "base_version": "0.1.0"},
        {"operations": [{"kind": "patch", "xml": '<diff format="2"><change operation="move" path="/cib" position="1"/></diff>'}]},
    ],
    "attribute.update": [{"name": "load", "value": "1", "delay_ms": 1}, {"name": "note", "value": "1", "private": True}],
    "cib.query": [{"scope": "constraints"}, {"xpath": "//primitive"}],
    "fence": [{"node": "n9", "action": "on", "timeout_s": 1}],
    "fence.confirm": [{"node": "n9"}],
    "alert.test": [{"alert": "mail"}],
    "history.add": [{"kind": "drill", "facts": {"result": "failed", "reason": "x"}}],
    "network.look": [{"hosts": ["127.0.0.1"], "port": 5405}],
    "node.forget": [{"node": "n9"}],
    "node.networks": [{"node": "n9"}],
    "node.ping": [{"node": "n9"}],
    "plan": [{"xml": DOCUMENT}],
    "resource.cleanup": [{"resource": "dummy", "refresh": True}, {"resource": "loop", "operation": "monitor"}],
    "resource.log": [{"resource": "dummy"}, {"resource": "dummy", "node": "n9"}],
    "tool.call": [
        {"words": ["crm_attribute", "-N", "n1", "-l", "reboot", "-n", "load", "-v", "1"]},
        {"words": ["crm_attribute", "-n", "load", "-G", "-d", "0"]},
        {"words": ["crm_master", "-v", "1"], "resource": "dummy"},
        {"words": ["attrd_updater", "-n", "load", "-Q"]},
        {"words": ["cibadmin", "-Q", "-A", "//node"]},
        {"words": ["crm_resource", "-W", "-r", "dummy"]},
        {"words": ["crm_mon", "-1", "--output-as=xml"], "cib": DOCUMENT},
    ],
    "wait": [{"timeout_s": 0.01}],
    "engine.adjust": [{"adjust": adjust, "node": 1, "value": 1} for adjust in ("expected_votes", "votes", "confirm")],
    "engine.change": [{"text": "totem {\nversion: 2\n}\n"}],
    "engine.invite": [{"count": 1, "ttl_s": 60}],
    "engine.rekey": [{"step": "status"}],
}
"""Valid fields for each verb that has any. Node n9 does not exist, and no request asks a running node to leave."""


def odd_requests(chance: random.Random, verb: str, count: int) -> Iterator[dict]:
    """Yield at least `count` requests with this verb, and several for each of its valid forms."""
    forms = VALID.get(verb, [{}])
    for number in range(max(count, 3 * len(forms))):
        request = copy.deepcopy(forms[number % len(forms)])
        if request and chance.random() < 0.7:
            _spoil(chance, request)
        elif number >= len(forms):
            request[chance.choice([*FIELDS[verb], *FIELDS[verb], *COMMON_FIELDS])] = chance.choice(ODD_VALUES)
        yield request | {"verb": verb}


def _spoil(chance: random.Random, holder: dict | list) -> None:
    """Replace one value anywhere inside `holder`. In an XML text, usually replace only the value of one attribute."""
    keys = list(holder) if isinstance(holder, dict) else list(range(len(holder)))
    key = "xml" if "xml" in keys and chance.random() < 0.8 else chance.choice(keys)
    value = holder[key]
    if value and isinstance(value, dict | list) and chance.random() < 0.95:
        _spoil(chance, value)
    elif isinstance(value, str) and '="' in value and chance.random() < 0.9:
        found = chance.choice(list(re.finditer('(?<==")[^"]*', value)))
        text = chance.choice(ODD_TEXTS).replace("&", "&amp;").replace('"', "&quot;").replace("<", "&lt;")
        holder[key] = value[: found.start()] + text + value[found.end() :]
    else:
        holder[key] = chance.choice(ODD_TEXTS if isinstance(value, str) and chance.random() < 0.8 else ODD_VALUES)
