"""Scenarios ("histories") for services in a cluster of two hosts, n1 and n2.

Each history is played on Pacemaker and on Standfast. An agent that logs its calls (noting_agent.sh) must see no difference.

A history consists of a configuration and steps. Commands are run on n1. After each step, the cluster is given time to settle.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

AGENT = "Stateful"
"""The test agent is installed in place of ocf:heartbeat:Stateful."""

USUAL_PROPERTIES = {"stonith-enabled": "false", "no-quorum-policy": "ignore"}

ONCE = 600
"""A monitor interval in seconds, so long that the monitor runs only once. A recording then does not depend on timing."""


@dataclass(frozen=True)
class Order:
    """An instruction for the test agent's next `times` calls of an operation.

    The agent runs `command`, sleeps for `seconds` and exits with `code`.
    """

    resource: str
    operation: str
    code: int | None = None
    seconds: float = 0
    command: str = ""
    times: int = 1
    node: str = ""

    @property
    def line(self) -> str:
        """Return the instruction in the format that the agent reads."""
        code = "-" if self.code is None else self.code
        return f"{code} {self.seconds:g} {self.times} {self.command}"


@dataclass(frozen=True)
class Cut:
    """A step that disconnects n2 from the network, or reconnects it if `healed` is True."""

    healed: bool = False


@dataclass(frozen=True)
class Wait:
    """A step that only lets time pass."""

    seconds: float


@dataclass(frozen=True)
class Meanwhile:
    """A step that runs a command without waiting for the cluster to settle, so that the next step overlaps with its effects."""

    line: str


Step = str | Order | Cut | Wait | Meanwhile


@dataclass(frozen=True)
class History:
    """A configuration and the steps to play on it. The agent gets `orders` before the resources first start.

    `properties` are set before that too, and in addition to USUAL_PROPERTIES.
    """

    name: str
    resources: str
    steps: tuple[Step, ...] = ()
    constraints: str = ""
    orders: tuple[Order, ...] = ()
    properties: Mapping[str, str] = field(default_factory=dict)


# ---- configurations -------------------------------------------------------------------------------------------------------


def pairs(kind: str, owner: str, values: dict[str, str]) -> str:
    """Return the XML of an attribute set, or "" if there are no values."""
    if not values:
        return ""
    inner = "".join(f'<nvpair id="{owner}-{kind}-{n}" name="{n}" value="{v}"/>' for n, v in values.items())
    return f'<{kind} id="{owner}-{kind}">{inner}</{kind}>'


def operation(owner: str, text: str) -> str:
    """Return the XML of an operation that is written like `monitor 600 role=Promoted on-fail=block`."""
    name, interval, *rest = text.split()
    given = "".join(f' {word.partition("=")[0]}="{word.partition("=")[2]}"' for word in rest)
    return f'<op id="{owner}-{name}-{interval}" name="{name}" interval="{interval}s"{given}/>'


def primitive(name: str, *operations: str, meta: dict[str, str] | None = None, **parameters: str) -> str:
    """Return the XML of a primitive that uses the test agent. By default it has one monitor."""
    operations = operations or (f"monitor {ONCE}",)
    inner = pairs("instance_attributes", name, parameters) + pairs("meta_attributes", name, meta or {})
    inner += f"<operations>{''.join(operation(name, text) for text in operations)}</operations>"
    return f'<primitive id="{name}" class="ocf" provider="heartbeat" type="{AGENT}">{inner}</primitive>'


def group(name: str, *members: str, **meta: str) -> str:
    """Return the XML of a group."""
    return f'<group id="{name}">{pairs("meta_attributes", name, _named(meta))}{"".join(members)}</group>'


def clone(name: str, inner: str, **meta: str) -> str:
    """Return the XML of a clone of a primitive or group. `meta` holds meta-attributes such as `notify="true"`."""
    return f'<clone id="{name}">{pairs("meta_attributes", name, _named(meta))}{inner}</clone>'


def database(*more: str, **meta: str) -> str:
    """Return the XML of a promotable clone with notifications, which is how databases are configured."""
    operations = (f"monitor {ONCE} role=Promoted", f"monitor {ONCE + 1} role=Unpromoted", *more)
    return clone("ms", primitive("db", *operations), promotable="true", notify="true", **meta)


def _named(meta: dict[str, str]) -> dict[str, str]:
    return {name.replace("_", "-"): value for name, value in meta.items()}


def prefers(resource: str, node: str, score: str = "100") -> str:
    """Return the XML of a location constraint."""
    return f'<rsc_location id="{resource}-{node}" rsc="{resource}" node="{node}" score="{score}"/>'


PROMOTED_ON_N1 = (
    '<rsc_location id="lead" rsc="ms"><rule id="lead-r" role="Promoted" score="100">'
    '<expression id="lead-e" attribute="#uname" operation="eq" value="n1"/></rule></rsc_location>'
    '<rsc_location id="second" rsc="ms"><rule id="second-r" role="Promoted" score="50">'
    '<expression id="second-e" attribute="#uname" operation="eq" value="n2"/></rule></rsc_location>'
)
"""Constraints that prefer n1 for the promoted role. They are needed because the test agent sets no promotion score."""

ON_N1 = prefers("r", "n1")
R = primitive("r")
AFTER_A = '<rsc_order id="after" first="a" then="b"/><rsc_colocation id="with" rsc="b" with-rsc="a" score="INFINITY"/>' + prefers(
    "a", "n1"
)
"""Constraints that start b after a and on the same node, preferably n1."""


def standby(node: str, value: str = "on") -> str:
    """Return a command that sets the same attribute as `crm node standby`."""
    return f"crm_attribute -N {node} -l forever -n standby -v {value}"


def option(name: str, value: str) -> str:
    """Return the command that sets a cluster property."""
    return f"crm_attribute -t crm_config -n {name} -v {value}"


def meta(resource: str, name: str, value: str) -> str:
    """Return the command that sets a resource's meta-attribute."""
    return f"crm_resource -r {resource} --meta -p {name} -v {value}"


def parameter(resource: str, name: str, value: str) -> str:
    """Return the command that sets a resource's parameter."""
    return f"crm_resource -r {resource} -p {name} -v {value}"


NOTE = "crm_attribute -N n1 -l reboot -n note -v {}"
"""A command for the agent to run during an operation. It changes a node attribute, which aborts the transition."""


def add(scope: str, xml: str) -> str:
    """Return the command that adds an XML element to a section of the CIB."""
    return f"cibadmin -M -c -o {scope} -X '{xml}'"


# ---- histories --------------------------------------------------------------------------------------------------------------


def _failing(on_fail: str) -> History:
    """Return a history in which a monitor fails once."""
    text = f"monitor 1 on-fail={on_fail}"
    steps = (Order("r", "monitor", 1), Wait(2))
    return History(f"a monitor fails, on-fail={on_fail}", primitive("r", text), steps, ON_N1)


def _voided(operation: str, *steps: Step) -> History:
    """Return a history in which the agent aborts the transition in the middle of `operation`."""
    orders = tuple(Order("db", operation, seconds=0.7, command=NOTE.format(node), node=node) for node in ("n1", "n2"))
    return History(f"the plan is void during {operation}", database(), steps, PROMOTED_ON_N1, orders)


def _deaf(name: str, *steps: Step) -> History:
    """Return a history in which every notification fails, as it does if the database server is dead."""
    told = [f"{when}-notify-{what}" for when in ("pre", "post") for what in ("start", "promote", "demote", "stop")]
    fails = tuple(Order("db", each, 1, times=99, node=node) for each in told for node in ("n1", "n2"))
    operations = ("monitor 1 role=Promoted", "monitor 601 role=Unpromoted")
    resources = clone("ms", primitive("db", *operations), promotable="true", notify="true")
    return History(name, resources, steps, PROMOTED_ON_N1, fails)


def _health(colour: str) -> str:
    return f"crm_attribute -N n1 -l reboot -n '#health-disk' -v {colour}"


OPTION_HISTORIES = (
    History("option symmetric-cluster", R, (add("constraints", prefers("r", "n2")),), properties={"symmetric-cluster": "false"}),
    History("option stop-all-resources", R, (option("stop-all-resources", "true"), option("stop-all-resources", "false")), ON_N1),
    History("option start-failure-is-fatal", R, (), ON_N1, (Order("r", "start", 1),), {"start-failure-is-fatal": "false"}),
    History("option enable-startup-probes", R, (), ON_N1, properties={"enable-startup-probes": "false"}),
    History(
        "option stop-orphan-resources",
        R,
        ("cibadmin -D -A //rsc_location", "cibadmin -D -o resources -X '<primitive id=\"r\"/>'"),
        ON_N1,
        properties={"stop-orphan-resources": "false"},
    ),
    History(
        "option stop-orphan-actions",
        primitive("r", "monitor 1"),
        ("cibadmin -D -X '<op id=\"r-monitor-1\"/>'", Order("r", "monitor", 1), Wait(2)),
        ON_N1,
        properties={"stop-orphan-actions": "false"},
    ),
    History(
        "option node-health-strategy",
        R + primitive("anywhere", meta={"allow-unhealthy-nodes": "true"}),
        (_health("yellow"), _health("green"), _health("red")),
        ON_N1 + prefers("anywhere", "n1"),
        properties={
            "node-health-strategy": "progressive",
            "node-health-base": "50",
            "node-health-green": "10",
            "node-health-yellow": "-200",
            "node-health-red": "-INFINITY",
        },
    ),
    History(
        "option container",
        primitive("box") + primitive("r", "monitor 1", meta={"container": "box"}),
        (Order("r", "monitor", 1), Wait(2)),
        prefers("box", "n1"),
    ),
)
"""Options that no seed draws, because the checker does not know what they promise."""

HISTORIES = (
    # one service
    History("a service starts", R, constraints=ON_N1),
    History("it is stopped and started", R, (meta("r", "target-role", "Stopped"), meta("r", "target-role", "Started")), ON_N1),
    History("it is moved and comes back", R, ("crm_resource -r r -M -N n2", "crm_resource -r r -U"), ON_N1),
    History("its node goes to standby", R, (standby("n1"), standby("n1", "off")), ON_N1),
    History(
        "it is deleted while it runs",
        R,
        ("cibadmin -D -A //rsc_location", "cibadmin -D -o resources -X '<primitive id=\"r\"/>'"),
        ON_N1,
    ),
    History(
        "several monitors",
        primitive("r", "monitor 600", "monitor 700 timeout=7s", "monitor 0 timeout=9s", "start 0 timeout=11s"),
        (),
        ON_N1,
    ),
    History("a disabled monitor", primitive("r", "monitor 600 enabled=false"), (), ON_N1),
    # changes of the configuration
    History("a parameter changes", primitive("r", fixed="a", fluid="a"), (parameter("r", "fixed", "b"),), ON_N1),
    History("a reloadable parameter changes", primitive("r", fixed="a", fluid="a"), (parameter("r", "fluid", "b"),), ON_N1),
    History(
        "the interval of a monitor changes",
        R,
        ('cibadmin -M -X \'<op id="r-monitor-600" interval="500s"/>\'',),
        ON_N1,
    ),
    # maintenance mode and unmanaged resources
    History(
        "maintenance",
        R,
        (option("maintenance-mode", "true"), parameter("r", "fixed", "b"), option("maintenance-mode", "false")),
        ON_N1,
    ),
    History(
        "unmanaged for a while",
        R,
        (meta("r", "is-managed", "false"), meta("r", "target-role", "Stopped"), meta("r", "is-managed", "true")),
        ON_N1,
    ),
    # failures
    *(_failing(on_fail) for on_fail in ("ignore", "block", "stop", "restart", "standby")),
    History("a start fails", R, (), ON_N1, (Order("r", "start", 1, node="n1"),)),
    History("a start fails everywhere", R, (), ON_N1, (Order("r", "start", 1, times=9),)),
    History("a start fails, and is tried again after a cleanup", R, ("crm_resource -C -r r",), ON_N1, (Order("r", "start", 1),)),
    History(
        "a start fails, on-fail=block",
        primitive("r", "monitor 600", "start 0 on-fail=block"),
        (),
        ON_N1,
        (Order("r", "start", 1),),
    ),
    History(
        "a member of a group fails to start, on-fail=ignore",
        group("g", primitive("a", "start 0 on-fail=ignore"), primitive("b")),
        (),
        prefers("g", "n1"),
        (Order("a", "start", 1),),
    ),
    History("a stop fails", R, (Order("r", "stop", 1), standby("n1"), "crm_resource -C -r r"), ON_N1),
    History(
        "a stop fails, on-fail=ignore",
        primitive("r", "monitor 600", "stop 0 on-fail=ignore"),
        (Order("r", "stop", 1), standby("n1")),
        ON_N1,
    ),
    History(
        "a start takes too long",
        primitive("r", "monitor 600", "start 0 timeout=1s"),
        (),
        ON_N1,
        (Order("r", "start", seconds=9),),
    ),
    History(
        "a failure is forgotten in time",
        primitive("r", "monitor 1", meta={"failure-timeout": "4s", "migration-threshold": "1"}),
        (Order("r", "monitor", 1, node="n1"), Wait(8)),
        ON_N1,
    ),
    History("its state is asked for anew", R, ("crm_resource -R -r r",), ON_N1),
    History("a failure by hand", R, ("crm_resource -F -r r -N n1",), ON_N1),
    History(
        "a monitor takes too long", primitive("r", "monitor 1 timeout=1s"), (Order("r", "monitor", seconds=9), Wait(3)), ON_N1
    ),
    History(
        "a stop takes too long",
        primitive("r", "monitor 600", "stop 0 timeout=1s"),
        (Order("r", "stop", seconds=9), standby("n1")),
        ON_N1,
    ),
    History(
        "it fails until it has to go",
        primitive("r", "monitor 1", meta={"migration-threshold": "2"}),
        (Order("r", "monitor", 1, node="n1"), Wait(2), Order("r", "monitor", 1, node="n1"), Wait(2)),
        ON_N1,
    ),
    History(
        "its node is maintained",
        R,
        ("crm_attribute -N n1 -l forever -n maintenance -v true", meta("r", "target-role", "Stopped")),
        ON_N1,
    ),
    History(
        "a thorough monitor",
        R.replace('interval="600s"/>', f'interval="600s">{pairs("instance_attributes", "op", {"OCF_CHECK_LEVEL": "10"})}</op>'),
        (),
        ON_N1,
    ),
    History(
        "it is stopped while it starts",
        R,
        (),
        ON_N1,
        (Order("r", "start", seconds=0.7, command=meta("r", "target-role", "Stopped")),),
    ),
    History(
        "it is moved while it starts",
        R,
        (),
        ON_N1,
        (Order("r", "start", seconds=0.7, command="crm_resource -r r -M -N n2", node="n1"),),
    ),
    # two services
    History(
        "one after the other",
        primitive("a") + primitive("b"),
        (meta("a", "target-role", "Stopped"), meta("a", "target-role", "Started")),
        AFTER_A,
    ),
    History("the first of two fails", primitive("a", "monitor 1") + primitive("b"), (Order("a", "monitor", 1), Wait(2)), AFTER_A),
    History("the first of two cannot start", primitive("a") + primitive("b"), (), AFTER_A, (Order("a", "start", 1, node="n1"),)),
    # live migration
    History(
        "a live migration",
        primitive("r", meta={"allow-migrate": "true"}),
        ("crm_resource -r r -M -N n2", "crm_resource -r r -U"),
        ON_N1,
    ),
    History(
        "a live migration fails at its source",
        primitive("r", meta={"allow-migrate": "true"}),
        (Order("r", "migrate_to", 1), standby("n1")),
        ON_N1,
    ),
    History(
        "a live migration fails at its target",
        primitive("r", meta={"allow-migrate": "true"}),
        (Order("r", "migrate_from", 1), standby("n1")),
        ON_N1,
    ),
    # groups
    History("a group is moved", group("g", primitive("a"), primitive("b")), (standby("n1"),), prefers("g", "n1")),
    History(
        "a member of a group fails",
        group("g", primitive("a", "monitor 1"), primitive("b")),
        (Order("a", "monitor", 1), Wait(2)),
        prefers("g", "n1"),
    ),
    History(
        "a group gets a member more",
        group("g", primitive("a"), primitive("b")),
        (add("resources", f'<group id="g">{primitive("z")}</group>'),),
        prefers("g", "n1"),
    ),
    # clones
    History("clones with notifications", clone("c", R, notify="true"), (standby("n2"), standby("n2", "off"))),
    History("clones without", clone("c", R), (standby("n2"),)),
    History(
        "two instances a node",
        clone("c", R, globally_unique="true", clone_max="4", clone_node_max="2", notify="true"),
        (standby("n2"),),
    ),
    History(
        "a clone of a group",
        clone("c", group("g", primitive("a"), primitive("b")), notify="true", interleave="true"),
        (standby("n2"),),
    ),
    History(
        "fewer clones", clone("c", R, notify="true", clone_max="2"), (meta("c", "clone-max", "1"), meta("c", "clone-max", "2"))
    ),
    History(
        "a clone's monitor fails",
        clone("c", primitive("r", "monitor 1"), notify="true"),
        (Order("r", "monitor", 1, node="n2"), Wait(2)),
    ),
    History(
        "a failed notification is no failure of the service",
        clone("c", primitive("r", meta={"migration-threshold": "1"}), notify="true"),
        (),
        "",
        (Order("r", "post-notify-start", 1, node="n1"),),
    ),
    History(
        "a failed migration does not count",
        primitive("r", meta={"allow-migrate": "true", "migration-threshold": "1"}),
        (Order("r", "migrate_to", 1), standby("n1"), standby("n1", "off")),
        ON_N1,
    ),
    History("a notification fails", clone("c", R, notify="true"), (), "", (Order("r", "post-notify-start", 1, node="n1"),)),
    _deaf("no notification succeeds", standby("n1"), standby("n1", "off")),
    _deaf("a primary dies, and no notification succeeds", Order("db", "monitor", 7, node="n1"), Wait(2)),
    # databases
    History("a database is promoted", database(), (), PROMOTED_ON_N1),
    History("a planned switchover", database(), (standby("n1"), standby("n1", "off")), PROMOTED_ON_N1),
    History(
        "a switchover by a ban", database(), ("crm_resource -r ms -B -N n1 --promoted", "crm_resource -r ms -U"), PROMOTED_ON_N1
    ),
    History(
        "demoted by its target role",
        database(),
        (meta("ms", "target-role", "Unpromoted"), meta("ms", "target-role", "Promoted")),
        PROMOTED_ON_N1,
    ),
    History("a promotion fails", database(), (), PROMOTED_ON_N1, (Order("db", "promote", 1, node="n1"),)),
    History("a demotion fails", database(), (Order("db", "demote", 1, node="n1"), standby("n1")), PROMOTED_ON_N1),
    History(
        "a promoted monitor fails",
        clone("ms", primitive("db", "monitor 1 role=Promoted", "monitor 601 role=Unpromoted"), promotable="true", notify="true"),
        (Order("db", "monitor", 1, node="n1"), Wait(2)),
        PROMOTED_ON_N1,
    ),
    History(
        "a promoted monitor fails, on-fail=demote",
        clone(
            "ms",
            primitive("db", "monitor 1 role=Promoted on-fail=demote", "monitor 601 role=Unpromoted"),
            promotable="true",
            notify="true",
        ),
        (Order("db", "monitor", 1, node="n1"), Wait(2)),
        PROMOTED_ON_N1,
    ),
    History(
        "a database is stopped and started",
        database(),
        (meta("ms", "target-role", "Stopped"), meta("ms", "target-role", "Promoted")),
        PROMOTED_ON_N1,
    ),
    History("a database gets another parameter", database(), (parameter("db", "fixed", "b"),), PROMOTED_ON_N1),
    History("a database reloads", database(), (parameter("db", "fluid", "b"),), PROMOTED_ON_N1),
    History("two are promoted", database(promoted_max="2"), (standby("n1"),), PROMOTED_ON_N1),
    History("a database's state is asked for anew", database(), ("crm_resource -R -r ms",), PROMOTED_ON_N1),
    History(
        "a database is maintained",
        database(),
        (option("maintenance-mode", "true"), option("maintenance-mode", "false")),
        PROMOTED_ON_N1,
    ),
    # transitions that are aborted during an operation
    *(_voided(one) for one in ("monitor", "start", "post-notify-start", "pre-notify-promote", "promote", "post-notify-promote")),
    *(
        _voided(one, standby("n1"))
        for one in ("pre-notify-demote", "demote", "post-notify-demote", "pre-notify-stop", "stop", "post-notify-stop")
    ),
    # the network
    History("the other host is cut off and comes back", database(), (Cut(), Cut(healed=True)), PROMOTED_ON_N1),
    History(
        "the other host is cut off during a promotion",
        database(target_role="Unpromoted"),
        (Order("db", "promote", seconds=4), Meanwhile(meta("ms", "target-role", "Promoted")), Cut()),
        PROMOTED_ON_N1,
    ),
    History(
        "the other host comes back during a promotion",
        database(target_role="Unpromoted"),
        (Cut(), Order("db", "promote", seconds=4), Meanwhile(meta("ms", "target-role", "Promoted")), Cut(healed=True)),
        PROMOTED_ON_N1,
    ),
    *OPTION_HISTORIES,
)

SURROUNDINGS = History("what else an agent sees", "")
"""A pseudo-history. Its name labels the recording of the values that are the same in every call."""
