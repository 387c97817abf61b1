"""All CIB schemas in one table: the elements, their attributes and types, their order, and the versions that allow them.

The table is derived from Pacemaker's schemas pacemaker-1.0 to 4.0 (xml/*.rng), and the tests compare it with each of them.
Each line is one definition, `NAME = PATTERN`. An indented line continues the previous line.

    @name                     an attribute with any value; also @name:TYPE (see schema_patterns.py) and @name=one|of|these
    <tag>                     a child with the definition `tag`; <tag/other> uses the definition `other`
    $name                     the named pattern, inserted here
    (a b)  (a | b)  (a & b)   sequence, choice, or both in any order (attribute order never matters)
    ?  *  +                   after a term: optional, any number, at least one
    [2.6-] [-2.10] [3.0]      after a term or a name: present only in these schema versions

The table is not user input, so a mistake in it raises AssertionError. The tests parse it for every version.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from standfast.cib.schema_patterns import DATATYPES, Child, Datatype, Pattern, PatternFactory, enumeration_datatype

VERSIONS: Final = (
    "1.0", "1.2", "1.3", "2.0", "2.1", "2.2", "2.3", "2.4", "2.5", "2.6", "2.7", "2.8", "2.9", "2.10",
    "3.0", "3.1", "3.2", "3.3", "3.4", "3.5", "3.6", "3.7", "3.8", "3.9", "3.10", "4.0",
)  # fmt: skip
"""The schema versions, oldest first, as they appear in `validate-with="pacemaker-..."`."""

GRAMMAR: Final = """
cib = @validate-with? @admin_epoch:count @epoch:count @num_updates:count @crm_feature_set? @have-quorum:boolean? @dc-uuid?
    @remote-tls-port:count? @remote-clear-port:count? @no-quorum-panic:boolean? @cib-last-written?
    @update-origin?[1.2-] @update-client?[1.2-] @update-user?[1.2-] @execution-date?[1.2-]
    <configuration> <status>?
configuration = (<crm_config> & <rsc_defaults>? & <op_defaults>? & <nodes> & <resources> & <constraints>
    & <fencing-topology>?[1.2-] & <acls>?[1.2-] & <tags>?[1.3-] & <alerts>?[2.5-])
crm_config = <cluster_property_set/set.option>*
rsc_defaults = <meta_attributes/set.rsc_default>*
op_defaults = <meta_attributes/set.op_default>*

# Sets of names and values; where they stand decides which names are refused.
$score = @score:score
$own_set = @id:id $score?
set = (@id-ref:idref | ($own_set & <rule>? & <nvpair>*))
set.option = (@id-ref:idref | ($own_set & <rule/rule.option>? & <nvpair/nvpair.option>*))
set.rsc_default [-3.10] = (@id-ref:idref | ($own_set & <rule/rule.option>? & <nvpair/nvpair.default>*))
set.rsc_default [4.0] = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.meta>*))
set.op_default [-3.10] = (@id-ref:idref | ($own_set & <rule/rule.option>? & <nvpair/nvpair.default>*))
set.op_default [4.0] = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.op_meta>*))
set.meta = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.meta>*))
set.param = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.param>*))
set.op_meta = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.op_meta>*))
set.op_param = (@id-ref:idref | ($own_set & <rule>? & <nvpair/nvpair.op_param>*))
set.alert = (@id-ref:idref | ($own_set & <rule/rule.late>? & <nvpair>*))

$value = @value?[-3.10] @value[4.0]
$reference = @id-ref:idref @name?[-3.10]
nvpair = ($reference[1.3-] | @id:id @name $value)
nvpair.default = ($reference[3.0-] | @id:id @name $value)
nvpair.option = ($reference[3.0-] | @id:id @name[-2.10] $value[-2.10] ($option | $stack)[3.0-])
$option = @name:option[3.0-3.10] @name:option4[4.0] $value
$stack = @name=cluster-infrastructure[3.0-3.10] @value:stack[3.0-3.10] @name=stonith-action[4.0] @value:stonith_action[4.0]
nvpair.meta = ($reference[1.3-] | @id:id @name[-2.10] @name:meta[3.0-3.10] @name:meta4[4.0] $value)
nvpair.op_meta = ($reference[1.3-] | @id:id @name[-2.10] @name:op_meta[3.0-3.10] @name:op_meta4[4.0] $value)
nvpair.param = ($reference[1.3-] | @id:id @name[-2.10] @name:param[3.0] @name[3.1-] $value)
nvpair.op_param = ($reference[1.3-] | @id:id @name[-2.10] @name:op_param[3.0] @name[3.1-] $value)

# Rules. Constraints and alerts (rule.late) and the cluster's options (rule.option) learned new expressions later than the rest.
$weight = ($score | @score-attribute)
$rule = @id:id $weight[-3.8] $weight?[3.9-] @boolean-op=or|and? @role?
rule = (@id-ref:idref | ($rule (<expression> | <date_expression> | <rsc_expression>[3.4-] | <op_expression>[3.4-] | <rule>)+))
rule.late = (@id-ref:idref | ($rule (<expression> | <date_expression> | <rsc_expression>[3.5-] | <op_expression>[3.5-]
    | <rule/rule.late>)+))
rule.option = (@id-ref:idref | ($rule (<expression/expression.option> | <date_expression> | <rsc_expression>[3.4-]
    | <op_expression>[3.4-] | <rule/rule.option>)+))
$comparison = @id:id @attribute @operation=lt|gt|lte|gte|eq|ne|defined|not_defined @value?
    @type=string|number|version?[-3.4] @type=string|integer|number|version?[3.5-]
expression = $comparison @value-source=literal|param|meta?[2.9-]
expression.option = $comparison @value-source=literal|param|meta?[3.0-]
date_expression = @id:id ($in_range | @operation=gt @start | @operation=lt @end | @operation=date_spec <date_spec>)
$in_range [-3.8] = @operation=in_range (@start? @end | @start <duration>)
$in_range [3.9-] = @operation=in_range (@start | @end | @start @end) <duration>?
$period = @years? @months? @weeks? @hours? @monthdays? @weekdays? @yearsdays? @weekyears?
duration = @id:id $period @moon? @days?[3.9-] @minutes?[3.9-] @seconds?[3.9-]
date_spec = @id:id $period @moon?[-3.10] @yeardays?[3.9-] @minutes?[3.9-] @seconds?[3.9-]
rsc_expression = @id:id @class? @provider? @type?
op_expression = @id:id @name @interval?

nodes = <node>*
$node_type = @type=normal|member|ping[1.0] @type=normal|member|ping?[1.2] @type=normal|member|ping|remote?[1.3-2.10]
    @type=member|ping|remote?[3.0-3.10] @type=member|remote?[4.0]
node = @id @uname $node_type @description? $score?[1.2-] (<instance_attributes/set> | <utilization/set>[1.2-])*

resources = (<primitive> | <template>[1.2-] | <group> | <clone> | <master>[-3.10] | <bundle>[2.8-])*
$ocf = @class=ocf @provider
$plain_class = @class=lsb|heartbeat|stonith|upstart[1.0] @class=lsb|heartbeat|stonith|upstart|service|systemd|nagios[1.2-3.10]
    @class=lsb|heartbeat|stonith|service|systemd[4.0]
$template_class = @class=lsb|heartbeat|stonith|upstart[-2.6] $plain_class[2.7-]
$settings = (<meta_attributes/set.meta> | <instance_attributes/set.param> | <utilization/set>[1.2-])*
$common = (<meta_attributes/set>[-3.10] | <meta_attributes/set.meta>[4.0] | <instance_attributes/set>)*
primitive = @id:id (($ocf | $plain_class) @type | @template:idref[1.2-]) @description? ($settings & <operations>?)
template = @id:id ($ocf | $template_class) @type @description? ($settings & <operations>?)
group = @id:id @description? ($common & <primitive>+)
clone = @id:id @description? ($common & (<primitive> | <group>))
master = @id:id @description? ($common & (<primitive> | <group>))
operations = @id:id? @id-ref:idref? <op>*
op = @id:id @name @interval @description? (@start-delay | @interval-origin)? @timeout? @enabled:boolean? @record-pending:boolean?
    @role=Stopped|Started|Slave|Master?[-3.6] @role=Stopped|Started|Slave|Master|Promoted|Unpromoted?[3.7-]
    @requires=nothing|quorum|fencing?[-1.2] @requires=nothing|quorum|fencing|unfencing?[1.3-2.10]
    @on-fail=ignore|block|stop|restart|standby|fence?[1.0]
    @on-fail=ignore|block|stop|restart|standby|fence|restart-container?[1.2-3.3]
    @on-fail=ignore|block|stop|restart|standby|fence|restart-container|demote?[3.4-]
    (<meta_attributes/set.op_meta> | <instance_attributes/set.op_param>)*
bundle = @id:id @description? ($common & (<docker/container> | <rkt/container>[2.10-3.10] | <podman/container>[3.2-])
    & <network>? & <storage>? & <primitive>?)
container = @image @replicas:integer? @replicas-per-host:integer? (@masters:integer[-3.10] | @promoted-max:integer[3.0-])?
    @run-command? @network? @options?
network = @ip-range-start? @control-port:integer? @host-interface? @host-netmask:integer? @add-host:boolean?[3.0-]
    <port-mapping>*
port-mapping = @id:id (@port:integer @internal-port:integer? | @range:ports)
storage = <storage-mapping>*
storage-mapping = @id:id (@source-dir | @source-dir-root) @target-dir @options?

constraints = (<rsc_location> | <rsc_colocation> | <rsc_order> | <rsc_ticket>[1.2-])*
$set_role = @role=Stopped|Started|Master|Slave[-3.6] @role=Stopped|Started|Master|Slave|Promoted|Unpromoted[3.7-]
$rsc_role = @rsc-role=Stopped|Started|Master|Slave[-3.6] @rsc-role=Stopped|Started|Master|Slave|Promoted|Unpromoted[3.7-]
$with_role = @with-rsc-role=Stopped|Started|Master|Slave[-3.6]
    @with-rsc-role=Stopped|Started|Master|Slave|Promoted|Unpromoted[3.7-]
$whose = ((@rsc:idref | @rsc-pattern[2.6-]) $set_role?[1.2-] | <resource_set>+[1.2-])
$where = ($score @node | <rule/rule.late>+[-3.10] | <rule/rule.late>[4.0])
rsc_location = @id:id $whose $where <lifetime>?[-3.10] @resource-discovery=always|never|exclusive?[2.2-]
lifetime = <rule/rule.late>+
$kind = @kind=Optional|Mandatory|Serialize
resource_set = (@id-ref:idref | (@id:id @sequential:boolean? @require-all:boolean?[1.2-] @ordering=group|listed?[2.1-]
    @action=start|promote|demote|stop? $set_role? $score?[-2.10] ($score | $kind)?[3.0-] <resource_ref>+))
resource_ref = @id:idref
rsc_colocation = @id:id ($score | @score-attribute | @score-attribute-mangle)?[-2.10] $score?[3.0-] @influence?[3.6-]
    <lifetime>?[-3.10] (<resource_set>+ | @rsc:idref @with-rsc:idref @node-attribute? $rsc_role? $with_role?)
rsc_order = @id:id <lifetime>?[-3.10] @symmetrical:boolean? @require-all:boolean?[2.3-] ($score | $kind)?
    (<resource_set>+ | @first:idref @then:idref @first-action=start|promote|demote|stop? @then-action=start|promote|demote|stop?)
rsc_ticket = @id:id (<resource_set>+ | @rsc:idref $rsc_role?) @ticket @loss-policy=stop|demote|fence|freeze?

fencing-topology = <fencing-level>*
fencing-level = @id:id (@target | @target-pattern | (@target-attribute @target-value)[2.4-])
    @index:positive[-3.10] @index:level[4.0] @devices:devices

acls [-1.3] = (<acl_user> | <acl_role/acl_role.old>)*
acl_user = @id:id (<role_ref>* | $access*)
role_ref = @id:idref
acl_role.old = @id:id $access*
$access = (<read/access> | <write/access> | <deny/access>)
access = @id:id (@tag | @ref:idref | @tag @ref:idref | @xpath) @attribute?
acls [2.0-] = (<acl_target> | <acl_group> | <acl_role>)*
acl_target = @id @name?[3.8-] <role>*
acl_group = @id:id @name?[3.8-] <role>*
role = @id:idref
acl_role = @id:id @description? <acl_permission>*
acl_permission = @id:id @kind=read|write|deny (@xpath | @reference:idref | @object-type @attribute?) @description?

tags = <tag>*
tag = @id:id <obj_ref>+
obj_ref = @id:idref[-3.2] @id[3.3-]

alerts = <alert>*
$alert_settings = (<meta_attributes/set.alert> | <instance_attributes/set.alert>)*
alert = @id:id @description? @path ($alert_settings <recipient>*)[-2.9] ($alert_settings & <select>? & <recipient>*)[2.10-]
recipient = @id:id @description? @value $alert_settings
select = (<select_attributes>? & <select_fencing/nothing>? & <select_nodes/nothing>? & <select_resources/nothing>?)
select_attributes = <attribute>*
attribute = @id:id @name
"""


_DEFINITION_TOKEN_PATTERN = re.compile(r"\s*(?:(?P<guard>\[[^\]]+\])|(?P<mark>[()|&?*+])|(?P<term>[@$][\w:.=|-]+|<[^>]+>))")


CACHED_VALIDATION_PLANS_MAX = 4096


class AttributeValidationPlan(NamedTuple):
    """Precomputed data that speeds up validating XML elements with the same attribute names in the same order.

    `checks` lists the attributes whose values must have a certain type, as (position, type). `outcomes` maps the results of
    those checks to the pattern that the element's children must then match. `naming` lists the attributes that hold an id or a
    reference to one, as (position, is a reference).
    """

    checks: tuple[tuple[int, Datatype], ...]
    outcomes: dict[tuple[bool, ...], Pattern]
    naming: tuple[tuple[int, bool], ...]


class Grammar:
    """One version of the schema. Definitions are parsed on first use, because most documents need only a third of them."""

    __slots__ = ("_layouts", "_reader", "patterns", "version")

    def __init__(self, version: str, reader: _SchemaTableParser) -> None:
        self.version = version
        self.patterns = reader.patterns
        self._reader = reader
        self._layouts: dict[tuple[str, tuple[str, ...]], AttributeValidationPlan] = {}

    def definition(self, name: str) -> Pattern:
        """Return the content pattern of the definition `name`. Raise KeyError if there is no such definition."""
        return self._reader.pattern(name)

    def names(self) -> tuple[str, ...]:
        """Return the names of all element definitions."""
        return tuple(name for name in self._reader.bodies if not name.startswith("$"))

    def attribute_validation_plan(self, definition: str, names: tuple[str, ...]) -> AttributeValidationPlan:
        """Return precomputed data for validating an XML element whose attributes have the given `names`.

        `definition` is the name of the element's entry in the schema table. The result is cached.
        """
        found = self._layouts.get((definition, names))
        if found is None:
            known = self.definition(definition).attributes()
            checks: list[tuple[int, Datatype]] = []
            for at, name in enumerate(names):
                checks += [(at, kind) for kind in known.get(name, ()) if kind is not None]
            kinds = {"id": DATATYPES["id"], "idref": DATATYPES["idref"]}
            naming = [(at, kind is kinds["idref"]) for at, kind in checks if kind in kinds.values()]
            found = AttributeValidationPlan(tuple(checks), {}, tuple(naming))
            # Limit the size of the layout cache. Normal documents need only a few hundred entries.
            if len(self._layouts) >= CACHED_VALIDATION_PLANS_MAX:
                self._layouts.clear()
            self._layouts[definition, names] = found
        return found


def read_grammar(text: str, versions: tuple[str, ...], version: str) -> Grammar:
    """Return the grammar for one schema version. `versions` lists all versions, oldest first."""
    return Grammar(version, _SchemaTableParser(_split_into_definitions(text), versions, version))


def _split_into_definitions(text: str) -> list[tuple[str, str]]:
    """Split the schema table into its `NAME = PATTERN` definitions, and return the two sides of each. Join continuation lines."""
    joined: list[str] = []
    for line in text.splitlines():
        if line.startswith(" "):
            joined[-1] += line
        elif line and not line.startswith("#"):
            joined.append(line)
    pairs = [line.partition(" = ") for line in joined]
    return [(head, body) for head, _, body in pairs]


class _SchemaTableParser:
    """Parses the table's definitions for one schema version, and caches the results."""

    def __init__(self, lines: list[tuple[str, str]], versions: tuple[str, ...], version: str) -> None:
        self.patterns = PatternFactory()
        self.bodies: dict[str, str] = {}
        self._order = {name: at for at, name in enumerate(versions)}
        self._version = version
        self._read: dict[str, Pattern] = {"nothing": self.patterns.empty}
        for head, body in lines:
            name, _, guard = head.partition(" ")
            if not guard or self._is_in_version_range(guard):
                assert name not in self.bodies, f"{name} twice"
                self.bodies[name] = body

    def pattern(self, name: str) -> Pattern:
        """Return the parsed pattern for a name in the schema table: an element's definition, or a reusable `$name` fragment."""
        found = self._read.get(name)
        if found is None:
            tokens = _tokenize_definition(self.bodies[name])
            found = self._read[name] = self._parse_choice(tokens) or self.patterns.empty
            assert not tokens, f"{name}: {tokens[-1]} is left over"
        return found

    def _is_in_version_range(self, version_range: str) -> bool:
        """Return True if this schema version is in a range such as `[2.6-]`, `[-2.10]` or `[3.0]`."""
        low, dash, high = version_range.strip("[]").partition("-")
        if not dash:
            high = low
        at = self._order[self._version]
        if low and at < self._order[low]:
            return False
        return not high or at <= self._order[high]

    # The parsing methods below take tokens from the end of `tokens`, which is in reverse order.
    # Each returns None if the term that it parsed does not exist in this schema version.

    def _parse_choice(self, tokens: list[str]) -> Pattern | None:
        return self._parse_operands(tokens, "|")

    def _parse_interleave(self, tokens: list[str]) -> Pattern | None:
        return self._parse_operands(tokens, "&")

    def _parse_operands(self, tokens: list[str], operator: str) -> Pattern | None:
        below, join = (
            (self._parse_interleave, self.patterns.choice)
            if operator == "|"
            else (self._parse_sequence, self.patterns.interleaved)
        )
        parts = [below(tokens)]
        while tokens and tokens[-1] == operator:
            tokens.pop()
            parts.append(below(tokens))
        there = [part for part in parts if part is not None]
        return join(there) if there else None

    def _parse_sequence(self, tokens: list[str]) -> Pattern | None:
        parts: list[Pattern] = []
        is_empty = True
        while tokens and tokens[-1] not in {"|", "&", ")"}:
            part = self._parse_term(tokens)
            is_empty = False
            if part is not None:
                parts.append(part)
        return self.patterns.sequence(parts) if parts or is_empty else None

    def _parse_term(self, tokens: list[str]) -> Pattern | None:
        token = tokens.pop()
        pattern = self._parse_group(tokens) if token == "(" else self._parse_atom(token)
        while tokens and (tokens[-1] in {"?", "*", "+"} or tokens[-1].startswith("[")):
            behind = tokens.pop()
            if behind.startswith("["):
                if not self._is_in_version_range(behind):
                    pattern = None
            elif pattern is not None:
                if behind in {"*", "+"}:
                    pattern = self.patterns.one_or_more(pattern)
                if behind in {"*", "?"}:
                    pattern = self.patterns.optional(pattern)
        return pattern

    def _parse_group(self, tokens: list[str]) -> Pattern | None:
        pattern = self._parse_choice(tokens)
        closing = tokens.pop()
        assert closing == ")", f"{closing} instead of )"
        return pattern

    def _parse_atom(self, token: str) -> Pattern | None:
        if token.startswith("$"):
            return self.pattern(token) if token in self.bodies else None
        if token.startswith("<"):
            tag, _, definition = token.strip("<>").partition("/")
            return self.patterns.element(Child(tag, definition or tag))
        name, has_type, datatype = token[1:].partition(":")
        if has_type:
            return self.patterns.attribute(name, DATATYPES[datatype])
        name, has_words, words = token[1:].partition("=")
        return self.patterns.attribute(name, enumeration_datatype(tuple(words.split("|"))) if has_words else None)


def _tokenize_definition(text: str) -> list[str]:
    """Split a definition into tokens, in reverse order so that the parser can pop them."""
    tokens: list[str] = []
    at = 0
    end = len(text.rstrip())
    while at < end:
        match = _DEFINITION_TOKEN_PATTERN.match(text, at)
        assert match is not None, f"not understood: {text[at : at + 40]}"
        tokens.append(match.group().strip())
        at = match.end()
    return tokens[::-1]
