"""Files that Corosync's parser once misread."""

from __future__ import annotations

import pytest

from standfast.base.report import Refused
from standfast.config.parse_corosync_conf import parse_config

ONE, TWO = "nodeid: 1\nname: a\nring0_addr: 192.0.2.1", "nodeid: 2\nname: b\nring0_addr: 192.0.2.2"
BOTH = [(1, "a"), (2, "b")]


def conf(one: str = ONE, two: str = TWO, totem: str = "", rest: str = "") -> bytes:
    nodelist = f"nodelist {{\nnode {{\n{one}\n}}\nnode {{\n{two}\n}}\n}}"
    return f"totem {{\nversion: 2\n{totem}\n}}\n{nodelist}\n{rest}\n".encode("latin-1")


ACCEPTED = {
    "no-break space": conf(one="\xa0nodeid:\xa01\xa0\nname: a\nring0_addr: 192.0.2.1"),
    "key of one letter": conf(totem="a:"),
    "section in a node": conf(one=f"{ONE}\nmore {{\nnodeid: 7\nname: z\n}}"),
    "links of two families": conf(f"{ONE}\nring1_addr: 2001:db8::1", f"{TWO}\nring1_addr: 2001:db8::2"),
    "no link 0": conf(ONE.replace("ring0", "ring1"), TWO.replace("ring0", "ring1")),
}
REFUSED = {
    "empty key": conf(totem=": 5"),
    "number that is too large": conf(totem="config_version: 99999999999999999999"),
    "IPv6 without nodeid": conf("ring0_addr: 2001:db8::1", "ring0_addr: 2001:db8::2", "transport: udpu"),
    "link that one node lacks": conf(one=f"{ONE}\nring1_addr: 198.51.100.1"),
    "link number 8": conf(totem="interface {\nlinknumber: 8\n}"),
    "unknown crypto model": conf(totem="crypto_model: none"),
}


@pytest.mark.parametrize("case", ACCEPTED)
def test_unusual_file_yields_both_nodes(case: str) -> None:
    config = parse_config(ACCEPTED[case])
    assert [(node.id, node.name) for node in config.nodelist] == BOTH


@pytest.mark.parametrize("case", REFUSED)
def test_invalid_corosync_conf_file_is_refused(case: str) -> None:
    with pytest.raises(Refused):
        parse_config(REFUSED[case])
