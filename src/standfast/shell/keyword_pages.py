"""The help pages for the keywords of `configure`, each with its purpose, syntax and working examples.

Tab completion, the completion files and the manual page also take their keywords from here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from standfast.base.option_table import OPERATION_ATTRIBUTES, PROPERTIES, RESOURCE_META, Option
from standfast.crm_language.statement_parser import canonical_keyword


class KeywordPage(NamedTuple):
    """The help page of one `configure` keyword. `notes` explains anything that the syntax does not show."""

    summary: str
    syntax: str
    examples: tuple[str, ...]
    notes: str = ""


_ATTRIBUTE_SYNTAX = "[params NAME=VALUE...] [meta NAME=VALUE...] [utilization NAME=VALUE...]"
_OPERATION_SYNTAX = "[op ACTION [interval=TIME] [timeout=TIME] [NAME=VALUE...]]..."

KEYWORD_PAGES: Mapping[str, KeywordPage] = {
    "primitive": KeywordPage(
        "a resource: an address, a service, a file system, a fencing device",
        f"primitive ID [CLASS:[PROVIDER:]]AGENT {_ATTRIBUTE_SYNTAX}\n    {_OPERATION_SYNTAX}\nprimitive ID @TEMPLATE ...",
        (
            "primitive vip IPaddr2 params ip=192.0.2.10 cidr_netmask=24 op monitor interval=10s",
            "primitive web systemd:nginx op monitor interval=30s timeout=60s meta migration-threshold=3",
            "primitive fence-a stonith:fence_ipmilan params ip=192.0.2.101 username=admin password=secret pcmk_host_list=node-a",
        ),
        "crm ra list ocf names the agents, crm ra info AGENT their parameters. Without op monitor a failure goes unnoticed.",
    ),
    "group": KeywordPage(
        "resources that run on one node, started in this order and stopped in the opposite one",
        "group ID RSC... [meta NAME=VALUE...]",
        ("group site vip web", "group site fs vip web meta target-role=Stopped"),
    ),
    "clone": KeywordPage(
        "a resource or group that runs on several nodes at once",
        "clone ID RSC [meta NAME=VALUE...]",
        (
            "clone ping-everywhere ping meta interleave=true",
            "clone db-clone db meta promotable=true interleave=true notify=true",
        ),
        "With promotable=true one of the instances is promoted.",
    ),
    "ms": KeywordPage(
        "a promotable clone, as it was written before promotable=true",
        "ms ID RSC [meta NAME=VALUE...]",
        ("ms db-clone db meta master-max=1 clone-max=2 notify=true",),
        "In new configurations: clone ID RSC meta promotable=true.",
    ),
    "bundle": KeywordPage(
        "containers with a resource inside",
        "bundle ID docker|podman|rkt image=IMAGE [replicas=N] [NAME=VALUE...]\n"
        "    [network [ip-range-start=ADDRESS] [port-mapping port=PORT]...]\n"
        "    [storage storage-mapping source-dir=DIR target-dir=DIR [...]...] [primitive RSC]",
        ("bundle httpd podman image=httpd:latest replicas=2 network ip-range-start=192.0.2.131 port-mapping port=80",),
    ),
    "location": KeywordPage(
        "which nodes a resource prefers, or must not run on",
        "location ID RSC SCORE: NODE\nlocation ID RSC rule SCORE: EXPRESSION [and|or EXPRESSION]...",
        (
            "location vip-prefers-a vip 100: node-a",
            "location vip-never-on-c vip -inf: node-c",
            "location needs-network vip rule -inf: not_defined pingd or pingd lte 0",
        ),
        "A finite score is a preference; inf and -inf are mandatory.",
    ),
    "colocation": KeywordPage(
        "resources that run on the same node, or never together",
        "colocation ID SCORE: RSC[:ROLE] WITH_RSC[:ROLE]",
        ("colocation vip-with-db inf: vip db-clone:Promoted", "colocation apart -inf: web-1 web-2"),
        "The first one follows the second one.",
    ),
    "order": KeywordPage(
        "which resource starts first",
        "order ID [Mandatory:|Optional:|Serialize:|SCORE:] RSC[:ACTION] RSC[:ACTION] [symmetrical=BOOLEAN]",
        ("order fs-before-db Mandatory: fs db", "order db-before-vip Mandatory: db-clone:promote vip:start"),
        "It says nothing about where they run: that is colocation. They stop in reverse order.",
    ),
    "rsc_ticket": KeywordPage(
        "resources that run only at the site that holds a ticket",
        "rsc_ticket ID TICKET: RSC[:ROLE]... [loss-policy=stop|demote|fence|freeze]",
        ("rsc_ticket web-at-active-site ticket-a: web loss-policy=fence",),
    ),
    "fencing_topology": KeywordPage(
        "which fencing devices are tried for a node, in which order",
        "fencing_topology DEVICE[,DEVICE...]...\nfencing_topology NODE: DEVICE[,DEVICE...]... [NODE: ...]...",
        ("fencing_topology ipmi pdu", "fencing_topology node-a: ipmi-a pdu-1,pdu-2 node-b: ipmi-b"),
        "Devices joined by commas must all succeed; those separated by spaces are tried in turn.",
    ),
    "property": KeywordPage(
        "options of the whole cluster; a name alone shows its value",
        "property NAME=VALUE...\nproperty NAME",
        ("property maintenance-mode=true", "property no-quorum-policy=stop stonith-enabled=true", "property no-quorum-policy"),
    ),
    "rsc_defaults": KeywordPage(
        "meta attributes for all resources, unless they override them",
        "rsc_defaults NAME=VALUE...\nrsc_defaults NAME",
        ("rsc_defaults resource-stickiness=100 migration-threshold=3",),
    ),
    "op_defaults": KeywordPage(
        "attributes for all operations, unless they override them",
        "op_defaults NAME=VALUE...\nop_defaults NAME",
        ("op_defaults timeout=60s",),
    ),
    "node": KeywordPage(
        "attributes and capacity of a node",
        "node NAME [attributes NAME=VALUE...] [utilization NAME=VALUE...]",
        ("node node-a attributes rack=7", "node node-a utilization memory=16384 cpu=8"),
        "Nodes come from corosync.conf. crm node standby, maintenance and attribute change them at once.",
    ),
    "monitor": KeywordPage(
        "add a monitor to an existing resource",
        "monitor RSC[:ROLE] INTERVAL[:TIMEOUT]",
        ("monitor vip 10s:20s", "monitor db:Promoted 9s"),
    ),
    "rsc_template": KeywordPage(
        "what several resources have in common; a resource refers to it with @ID",
        f"rsc_template ID [CLASS:[PROVIDER:]]AGENT {_ATTRIBUTE_SYNTAX}\n    {_OPERATION_SYNTAX}",
        ("rsc_template address IPaddr2 params cidr_netmask=24 op monitor interval=10s",),
        "Then: primitive vip-1 @address params ip=192.0.2.11",
    ),
    "tag": KeywordPage(
        "a name for several objects, for use in commands and constraints",
        "tag ID: OBJECT...",
        ("tag shop: vip web db",),
    ),
    "role": KeywordPage(
        "access rights: what may be read and written",
        "role ID {read|write|deny} {xpath:XPATH|ref:ID|tag:TAG} [attribute:NAME] [...]...",
        ("role operator write property:maintenance-mode read cib", 'role reader read xpath:"/cib"'),
        "Shortcuts: cib, status, property[:NAME], meta:RSC[:NAME], params:RSC[:NAME], utilization:RSC, location:RSC, "
        "node[:NAME], nodeattr[:NAME].",
    ),
    "acl_target": KeywordPage(
        "the roles of a user",
        "acl_target USER ROLE...",
        ("acl_target anna operator",),
        "They apply with property enable-acl=true; root and hacluster may always do everything.",
    ),
    "acl_group": KeywordPage("the roles of a group of users", "acl_group GROUP ROLE...", ("acl_group admins operator",)),
    "user": KeywordPage(
        "the rights of a user, as they were written before acl_target",
        "user USER {role:ROLE...|{read|write|deny} ...}",
        ("user anna role:operator",),
        "In new configurations: acl_target USER ROLE.",
    ),
    "alert": KeywordPage(
        "a program that is run when something happens",
        "alert ID PATH [select nodes|fencing|resources|attributes [{ NAME... }]...]\n"
        "    [attributes NAME=VALUE...] [meta NAME=VALUE...] [to [{] RECIPIENT... [}]]",
        ("alert mail /usr/local/bin/alert-mail to admin@example.org",),
    ),
    "xml": KeywordPage(
        "an object as XML, for anything that the other keywords cannot express",
        "xml ELEMENT",
        ('xml <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"/>',),
    ),
}
"""The help page of each keyword, by its full name. `keyword_page` resolves aliases to these names."""

OPTIONS_OF_SET: Mapping[str, Mapping[str, Option]] = {
    "property": PROPERTIES,
    "rsc_defaults": RESOURCE_META,
    "op_defaults": OPERATION_ATTRIBUTES,
}


def keyword_page(word: str, names: Sequence[str] = ()) -> str:
    """Return the help page of a keyword, or only the lines for the options in `names`. Return "" if `word` is not a keyword."""
    name = canonical_keyword(word)
    page = KEYWORD_PAGES.get(name)
    if page is None:
        return ""
    options = OPTIONS_OF_SET.get(name, {})
    asked = [option_help_line(each, options[each]) for each in names if each in options]
    if asked:
        return "\n".join(asked)
    lines = [f"{name}: {page.summary}", "", "usage:", *(f"  {line}" for line in page.syntax.split("\n"))]
    lines += ["", "example:" if len(page.examples) == 1 else "examples:", *(f"  {line}" for line in page.examples)]
    if page.notes:
        lines += ["", page.notes]
    if options:
        lines += [
            "",
            "Names, with their defaults:",
            "",
            *(f"  {option_help_line(each, option)}" for each, option in options.items()),
        ]
    return "\n".join(lines)


def option_help_line(name: str, option: Option) -> str:
    """Format an option for the help as `NAME [DEFAULT]  summary (allowed values)`."""
    head = f"{name} [{option.default}]" if option.default else name
    values = f" ({', '.join(option.choices)})" if option.choices and option.kind != "bool" else ""
    return f"{head:<38} {option.summary}{values}"
