"""Compares transition graphs as text, either exactly or regardless of how actions and synapses are numbered."""

from __future__ import annotations

from collections import Counter

from lxml import etree

# Pacemaker's test suite also drops these attributes, because they differ between releases.
_DROPPED = ("crm_feature_set", "batch-limit")


def _attributes(element: etree._Element, ids: bool) -> str:
    words = (f'{k}="{v}"' for k, v in element.attrib.items() if k not in _DROPPED and (ids or k != "id"))
    return " ".join([str(element.tag), *words])


def _event_lines(event: etree._Element, ids: bool) -> list[str]:
    """Return an action and its children as lines. The children always keep their ids, which are names and not numbers."""
    children = [child for child in event.iter() if child is not event]
    return [_attributes(event, ids), *(f"  {_attributes(child, True)}" for child in children)]


def _inputs(synapse: etree._Element, ids: bool) -> list[str]:
    return [_attributes(trigger[0], ids) for trigger in synapse.iterfind("inputs/trigger")]


def canonical(root: etree._Element) -> Counter[str]:
    """Return every synapse as text without numeric ids: its action, the action's attributes, and its sorted inputs."""
    found = [_attributes(root, False)]
    for synapse in root.iterfind("synapse"):
        lines = [f"synapse priority={synapse.get('priority', '0')}"]
        lines += _event_lines(synapse.find("action_set")[0], False)  # type: ignore[index]
        lines += [f"  after {line}" for line in sorted(_inputs(synapse, False))]
        found.append("\n".join(lines))
    return Counter(found)


def exact(root: etree._Element) -> list[str]:
    """Return the graph as lines with all ids, in document order. Comparing them is like a diff that ignores white space."""
    lines = [_attributes(root, True)]
    for synapse in root.iterfind("synapse"):
        lines.append(_attributes(synapse, True))
        lines += _event_lines(synapse.find("action_set")[0], True)  # type: ignore[index]
        lines += [f"  after {line}" for line in _inputs(synapse, True)]
    return lines


def difference(expected: etree._Element, ours: etree._Element) -> list[str]:
    """Return the synapses that only one of the two graphs has, ignoring numeric ids. Equal graphs give an empty list."""
    theirs, own = canonical(expected), canonical(ours)
    missing = [f"- {text}" for text in sorted((theirs - own).elements())]
    added = [f"+ {text}" for text in sorted((own - theirs).elements())]
    return missing + added
