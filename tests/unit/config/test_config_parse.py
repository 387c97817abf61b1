"""Tests that corosync.conf is parsed into typed values, or rejected with all its errors."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.base.ids import NodeId
from standfast.base.report import Refused
from standfast.config.cluster_config import LinkConfig, NodeConfig, parse_section_tree
from standfast.config.corosync_conf_edit import set_value
from standfast.config.known_keys import SECTIONS, cmap_keys
from standfast.config.nodelist import local_node
from standfast.config.parse_corosync_conf import parse_config
from tests.repeats import examples
from tests.unit.config.serialized_config import serialize_config

SEED = """\
totem {
  version: 2
  cluster_name: test-cluster
  transport: udpu
  interface {
    ringnumber: 0
    bindnetaddr: 172.16.0.0
    broadcast: yes
    mcastport: 5407
  }
}
nodelist {
  node {
    ring0_addr: 172.16.0.10
  }
  node {
    ring0_addr: 172.16.0.20
  }
}
quorum {
  provider: corosync_votequorum
}
logging {
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  to_syslog: yes
  timestamp: on
}
service {
  name: pacemaker
  ver: 1
}
"""

# A real-world file from the time of Ubuntu 14.04, with a comment in Latin-1.
FIELD = b"""\
compatibility: whitetank
# Schl\xfcssel liegt in /etc/corosync
totem {
\tversion: 2
\tsecauth: on
\tthreads: 0
\tvsftype: none
\trrp_mode: none
\tclear_node_high_bit: yes
\ttransport: udpu
\ttoken: 3000
\tinterface {
\t\tringnumber: 0
\t\tmcastport: 5405
\t\tttl: 1
\t}
}
amf {
\tmode: disabled
}
quorum {
\tprovider: corosync_votequorum
\texpected_votes: 2
\ttwo_node: 1
}
nodelist {
\tnode {
\t\tring0_addr: 192.168.1.1
\t}
\tnode {
\t\tring0_addr: 192.168.1.2
\t\tnodeid: 7
\t}
}
logging {
\tdebug: off
\ttimestamp: on
\tto_stderr: no
\tlogger_subsys {
\t\tsubsys: AMF
\t\tdebug: on
\t}
}
"""


def small(totem: str = "", nodes: str = "", rest: str = "") -> str:
    """Return a two-node corosync.conf with the given lines added."""
    text = f"totem {{\nversion: 2\n{totem}}}\nnodelist {{\nnode {{\nring0_addr: 10.0.0.1\n}}\nnode {{\nring0_addr: 10.0.0.2\n}}\n"
    return text + f"{nodes}}}\n{rest}"


def refusal(text: bytes | str) -> list[str]:
    with pytest.raises(Refused) as caught:
        parse_config(text, "c.conf")
    assert caught.value.exit_code == 78
    return [report.as_one_line() for report in caught.value.reports]


def test_example_corosync_conf_is_parsed_into_the_expected_values() -> None:
    config = parse_config(SEED)
    assert config.totem.cluster_name == "test-cluster"
    assert config.totem.links == (LinkConfig(0, 5407, "172.16.0.0"),)
    assert config.nodelist == (
        NodeConfig(NodeId(2886729738), "", ((0, "172.16.0.10"),), 1, 0),
        NodeConfig(NodeId(2886729748), "", ((0, "172.16.0.20"),), 1, 1),
    )
    assert (config.quorum.provider, config.quorum.two_node, config.expected_votes) == ("corosync_votequorum", False, 2)
    assert (config.logging.timestamp, config.logging.target.to_logfile) == ("on", True)
    assert (config.totem.token_ms, config.failure_timeout_ms_max) == (1000, 1000)
    assert config.unknown == ()


def test_each_ignored_or_outdated_key_in_the_example_corosync_conf_gets_one_notice() -> None:
    assert [report.as_one_line() for report in parse_config(SEED).notices] == [
        "corosync.conf:4:3: transport: udpu is accepted, but Standfast always uses its own encrypted UDP transport",
        "corosync.conf:6:5: totem.interface.ringnumber is the old name for linknumber, which transport: knet would require",
        "corosync.conf:7:5: totem.interface.bindnetaddr has no effect: each node binds to its address in the nodelist",
        "corosync.conf:8:5: totem.interface.broadcast has no effect: Standfast sends unicast to each node in the nodelist",
        "corosync.conf:29:1: service { } has no effect: only Corosync 1 needed it, to load Pacemaker",
    ]


def test_real_world_legacy_corosync_conf_is_accepted_unchanged() -> None:
    config = parse_config(FIELD)
    assert [node.id for node in config.nodelist] == [0xC0A80101 & 0x7FFFFFFF, 7]
    assert config.quorum.two_node
    assert config.quorum.wait_for_all  # Implied by two_node.
    assert config.totem.token_ms == 3000
    assert config.logging.target_for("amf").debug == "on"
    assert config.logging.target_for("totem").debug == "off"
    said = {report.where.split(":")[1]: report.what for report in config.notices}
    assert set(said) == {"1", "5", "6", "7", "8", "10", "13", "15", "18"}


@pytest.mark.parametrize(
    ("totem", "expected"),
    [
        ("token: 50000\n", (50000, 0)),
        ("token_coefficient: 650\n", (1000, 650)),
        ("", (1000, 0)),
    ],
)
def test_token_timeout_is_the_configured_value_or_the_standfast_default(totem: str, expected: tuple[int, int]) -> None:
    config = parse_config(small(totem))
    assert (config.totem.token_ms, config.totem.token_coefficient_ms) == expected


def test_token_coefficient_is_added_to_the_token_timeout_with_three_nodes() -> None:
    third = "node {\nring0_addr: 10.0.0.3\n}\n"
    assert parse_config(small("token: 3000\ntoken_coefficient: 650\n", third)).failure_timeout_ms_max == 3650


# ---- invalid files, each with the complete list of its expected errors --------------------------------------------------


def mistakes() -> list[tuple[str, str, list[str]]]:
    """Return (title, file content, expected errors) for each block of mistakes.txt."""
    blocks = (Path(__file__).parent / "mistakes.txt").read_text().split("\n## ")[1:]
    found = []
    for block in blocks:
        title, _, rest = block.partition("\n")
        text, _, said = rest.partition("--\n")
        found.append((title, text.replace("^@", "\0"), said.splitlines()))
    return found


@pytest.mark.parametrize(
    ("text", "said"), [(text, said) for _, text, said in mistakes()], ids=[name for name, _, _ in mistakes()]
)
def test_configuration_error_is_reported_with_its_line_and_column(text: str, said: list[str]) -> None:
    assert refusal(text) == said


def test_oversized_files_long_lines_and_deep_nesting_are_rejected() -> None:
    assert "too large" in refusal("#" * 100 + "\n" + "x: y\n" * 300_000)[0]
    assert "the line is too long: 511 bytes" in refusal(small("cluster_name: " + "x" * 497 + "\n"))[0]
    assert parse_config(small("cluster_name: " + "x" * 496 + "\n")).totem.cluster_name == "x" * 496
    assert any("nested too deep" in sentence for sentence in refusal("a {\n" * 30))
    assert len(refusal("nonsense\n" * 1000)) <= 50


def test_latin_1_is_an_error_only_in_a_value_that_is_used() -> None:
    text = small("cluster_name: München\n").encode("cp1252")
    line = text[: text.index(b"cluster_name")].count(b"\n") + 1
    with pytest.raises(Refused, match=rf"c.conf:{line}:15: this line is not valid UTF-8 \(save the file as UTF-8"):
        parse_config(text, "c.conf")
    assert parse_config(small("place: München\n").encode("cp1252")).unknown == (("totem.place", "M\ufffdnchen"),)
    assert parse_config(small("# Büro\n").encode("cp1252")).notices == parse_config(small("# Buero\n")).notices


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_file_parses_the_same_for_any_encoding_and_line_ending(encoding: str, end: str) -> None:
    text = small("cluster_name: web\n")
    pasted = text.replace("  ", "\u00a0 ").replace("web", "we\u200bb").replace("\n", end)
    assert parse_config(pasted.encode(encoding)).tree == parse_config(text).tree


TWO_RINGS = """totem {
version: 2
transport: udpu
interface {
ringnumber: 0
mcastport: 5405
%s}
interface {
ringnumber: 1
mcastport: 5407
%s}
}
"""


def test_corosync_2_ringnumber_sections_become_two_links() -> None:
    nodes = "nodelist {\nnode {\nnodeid: 1\nring0_addr: 10.0.0.1\nring1_addr: 10.1.0.1\n}\n}\n"
    links = parse_config(TWO_RINGS % ("", "") + nodes).totem.links
    assert [(link.number, link.port) for link in links] == [(0, 5405), (1, 5407)]


def test_legacy_member_sections_become_the_nodelist_if_there_is_none() -> None:
    rings = ["".join(f"member {{\nmemberaddr: 10.{ring}.0.{host}\n}}\n" for host in (1, 2)) for ring in (0, 1)]
    nodes = parse_config(TWO_RINGS % tuple(rings)).nodelist
    assert [node.addresses for node in nodes] == [((0, "10.0.0.1"), (1, "10.1.0.1")), ((0, "10.0.0.2"), (1, "10.1.0.2"))]
    assert [node.id for node in nodes] == [0x0A000001, 0x0A000002]


def test_keys_that_only_corosync_uses_cause_no_notice_if_corosync_is_the_engine() -> None:
    text = "crypto_cipher: aes256\ntransport: udpu\ninterface {\nlinknumber: 3\n}\n"
    users = "uidgid {\nuid: 33\n}\n"
    assert len(parse_config(small(text, rest=users)).notices) == 4
    assert parse_config(small(text, rest=f"{users}standfast {{\nengine: corosync\n}}\n")).notices == ()


def test_unknown_keys_are_kept_and_reported_with_a_suggestion() -> None:
    config = parse_config(small("tokn: 500\nfrobnicate: 1\n", rest="quorun {\nprovider: x\n}\nstray: 1\n"))
    assert config.unknown == (("totem.tokn", "500"), ("totem.frobnicate", "1"), ("quorun.provider", "x"), ("stray", "1"))
    assert [report.as_one_line() for report in config.notices] == [
        "corosync.conf:3:1: unknown key totem.tokn: kept, but ignored (did you mean token?)",
        "corosync.conf:4:1: unknown key totem.frobnicate: kept, but ignored",
        "corosync.conf:14:1: unknown section quorun { } (did you mean quorum?)",
        "corosync.conf:17:1: unknown key stray: kept, but ignored (a key must be inside a section, for example totem { })",
    ]


def test_host_names_are_resolved_with_the_callers_resolver() -> None:
    known = {("db1", "ipv6-4"): "10.0.0.7", ("db2", "ipv6-4"): "fd00:0::2"}
    text = "totem {\nversion: 2\n}\nnodelist {\nnode {\nring0_addr: db1\n}\nnode {\nring0_addr: db3\nnodeid: 2\n}\n}\n"
    with pytest.raises(Refused, match="the name db3 of ring0_addr cannot be resolved"):
        parse_config(text, resolve=lambda name, version: known.get((name, version)))
    config = parse_config(text.replace("db3", "10.0.0.9"), resolve=lambda name, version: known.get((name, version)))
    assert [(node.id, node.address(0)) for node in config.nodelist] == [(0x0A000007, "10.0.0.7"), (2, "10.0.0.9")]


def test_each_knet_link_gets_its_configured_or_default_port() -> None:
    text = (
        "totem {\nversion: 2\ninterface {\nlinknumber: 1\nmcastport: 6000\nknet_link_priority: 5\n}\n}\nnodelist {\n"
        "node {\nring0_addr: 10.0.0.1\nring1_addr: 10.1.0.1\nnodeid: 1\nname: a\n}\n"
        "node {\nring0_addr: 10.0.0.2\nring1_addr: 10.1.0.2\nnodeid: 2\nname: b\nquorum_votes: 3\n}\n}\n"
    )
    config = parse_config(text)
    assert config.totem.links == (LinkConfig(0, 5405), LinkConfig(1, 6000, "", 5))
    assert [(node.name, node.votes) for node in config.nodelist] == [("a", 1), ("b", 3)]
    assert (config.expected_votes, config.port(1)) == (4, 6000)


# ---- finding the local node ---------------------------------------------------------------------------------------------


def test_this_host_is_found_by_name_or_address() -> None:
    config = parse_config(SEED)
    assert local_node(config, ["127.0.0.1", "172.16.0.20"], "whatever").position == 1
    named = parse_config(SEED.replace("172.16.0.10\n", "172.16.0.10\n    name: n1\n"))
    assert local_node(named, ["127.0.0.1"], "n1.example.org").position == 0


def test_error_for_an_unlisted_host_shows_its_name_and_addresses() -> None:
    with pytest.raises(Refused) as caught:
        local_node(parse_config(SEED), ["fe80::1%eth0", "10.1.1.1"], "web7")
    assert caught.value.reports[0].as_one_line() == (
        "this host is not in the nodelist: uname -n is web7, addresses are 10.1.1.1, fe80::1; "
        "the nodelist has 172.16.0.10, 172.16.0.20 "
        "(add this host to the nodelist, correct its ring0_addr, or bring its interface up)"
    )
    with pytest.raises(Refused, match="this host has the addresses of nodes 2886729738 and 2886729748"):
        local_node(parse_config(SEED), ["172.16.0.10", "172.16.0.20"], "web7")


# ---- writing the configuration ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("text", [SEED, FIELD, small("tokn: 5\n", rest="odd {\nkey: a:b\n}\n")], ids=["seed", "field", "unknown"])
def test_written_configuration_parses_back_to_an_equal_one(text: str | bytes) -> None:
    config = parse_config(text)
    again = parse_config(serialize_config(config))
    assert again == config
    assert again.tree == config.tree


def test_setting_one_key_leaves_the_rest_of_corosync_conf_unchanged() -> None:
    text = (
        "# ours\ntotem {\n\tversion: 2\n\ttoken:   1000\n\tfrob: x\n}\nnodelist {\n\tnode {\n\t\tring0_addr: 10.0.0.1\n\t}\n}\n"
    )
    assert set_value(text, "totem.token", "500") == text.replace("token:   1000", "token:   500")
    assert set_value(text, "totem.cluster_name", "x") == text.replace("\tfrob: x\n", "\tfrob: x\n\tcluster_name: x\n")
    assert set_value(text, "nodelist.node[0].name", "a") == text.replace("10.0.0.1\n", "10.0.0.1\n\t\tname: a\n")
    assert set_value(text, "quorum.two_node", "1") == text + "quorum {\n  two_node: 1\n}\n"
    assert set_value(text, "totem.frob", None) == text.replace("\tfrob: x\n", "")
    assert set_value(text, "totem.absent", None) == text
    for path, value, said in [
        ("totem.token", "5\n6", "cannot be"),
        ("nodelist.node[3].name", "a", "there is no node"),
        ("", "1", "not a path"),
        ("totem.a b", "1", "not a path"),
    ]:
        with pytest.raises(Refused, match=said):
            set_value(text, path, value)


def test_cmap_lists_the_configuration_keys_with_their_types() -> None:
    config = parse_config(SEED)
    assert cmap_keys(config, config.nodelist[1]) == (
        ("logging.logfile", "str", "/var/log/corosync/corosync.log"),
        ("logging.timestamp", "str", "on"),
        ("logging.to_logfile", "str", "yes"),
        ("logging.to_syslog", "str", "yes"),
        ("nodelist.local_node_pos", "u32", "1"),
        ("nodelist.node.0.nodeid", "u32", "2886729738"),
        ("nodelist.node.0.ring0_addr", "str", "172.16.0.10"),
        ("nodelist.node.1.nodeid", "u32", "2886729748"),
        ("nodelist.node.1.ring0_addr", "str", "172.16.0.20"),
        ("quorum.provider", "str", "corosync_votequorum"),
        ("runtime.config.totem.consensus", "u32", "1200"),
        ("runtime.config.totem.join", "u32", "50"),
        ("runtime.config.totem.max_messages", "u32", "17"),
        ("runtime.config.totem.merge", "u32", "200"),
        ("runtime.config.totem.token", "u32", "1000"),
        ("runtime.config.totem.token_retransmits_before_loss_const", "u32", "4"),
        ("runtime.config.totem.window_size", "u32", "50"),
        ("service.name", "str", "pacemaker"),
        ("service.ver", "str", "1"),
        ("totem.cluster_name", "str", "test-cluster"),
        ("totem.interface.0.bindnetaddr", "str", "172.16.0.0"),
        ("totem.interface.0.broadcast", "str", "yes"),
        ("totem.interface.0.mcastport", "u16", "5407"),
        ("totem.interface.ringnumber", "str", "0"),
        ("totem.transport", "str", "udpu"),
        ("totem.version", "u32", "2"),
    )


# ---- arbitrary input -----------------------------------------------------------------------------------------------------

WORDS = sorted(
    {key for table in SECTIONS.values() for key in table} | {name.rpartition(".")[2] for name in SECTIONS} | {"", "#", "frob"}
)
LINES = st.one_of(
    st.builds(
        lambda key, value: f"{key}: {value}",
        st.sampled_from(WORDS),
        st.sampled_from(["1", "0", "yes", "10.0.0.1", "fd00::1", "x", "-5", ""]),
    ),
    st.sampled_from(["}", "}", "{"]),
    st.builds(lambda name: f"  {name} {{", st.sampled_from(WORDS)),
    st.text(max_size=30),
)


@pytest.mark.slow
@settings(max_examples=examples(300), deadline=None)
@given(
    st.one_of(
        st.binary(max_size=400), st.lists(LINES, max_size=40).map(lambda lines: "\n".join(lines).encode("utf-8", "replace"))
    )
)
def test_arbitrary_bytes_give_a_valid_configuration_or_a_clean_error(data: bytes) -> None:
    try:
        config = parse_config(data)
    except Refused:
        return
    config.check()
    assert parse_config(serialize_config(config)) == config


def test_truncated_corosync_conf_is_never_accepted_with_a_shorter_nodelist() -> None:
    """A truncated file must never be mistaken for a smaller cluster."""
    whole = parse_config(SEED)
    for length in range(len(SEED)):
        try:
            config = parse_config(SEED[:length])
        except Refused:
            continue
        assert config.nodelist == whole.nodelist


def test_section_parser_returns_errors_for_binary_input_instead_of_raising() -> None:
    tree, faults = parse_section_tree(b"\xff\xfe\x00", "x")
    assert tree.items == ()
    assert faults


def test_enabling_to_logfile_without_a_path_warns_but_is_accepted() -> None:
    (note,) = (
        note for note in parse_config(small(rest="logging {\nto_logfile: yes\n}\n")).notices if note.code == "config.logging"
    )
    assert "logging.logfile is missing: no file is written" in note.as_one_line()


def test_largest_nodelist_is_within_the_limit_on_lines() -> None:
    def node(number: int) -> str:
        links = "".join(f"ring{link}_addr: 10.{link}.{number // 200}.{number % 200 + 1}\n" for link in range(8))
        return f"# A comment.\n\nnode {{\nnodeid: {number + 1}\nname: n{number}\nquorum_votes: 1\n{links}}}\n"

    text = "totem {\nversion: 2\ncluster_name: large\n}\nnodelist {\n" + "".join(map(node, range(384))) + "}\n"
    assert len(parse_config(text).nodelist) == 384
