"""Finds the new resources whose data the cluster could not protect, so that the change is refused. No I/O.

Only what a change adds is judged, so an upgrade or a second `apply` never refuses what already runs. The rules cover what our
scripts make, in every cluster. They cover a hand-written disk only where `crm cluster init` has turned fencing off, because the
owner of any other cluster has done that on purpose. They cover a hand-written database clone where `old-data=wait` applies.

An owner who knows better says so with a meta attribute that names the risk. `--force` does not replace it: a flag is gone with
its command, and the attribute stays for the next administrator to see.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.base.cib_values import INFINITY, parse_score
from standfast.base.drbd_scores import DRBD_AGENT
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Report, error
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.missing_protection import NO_NOTIFY_CODE, UNCHECKED_REPLICA_CODE, unprotected_replica_warnings
from standfast.crm_language.split_brain import OBEY_VOTE_COMMAND, third_vote_command
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES, option_value

SCRIPTS_WITH_UNIT = frozenset(("service", "database"))
"""The scripts that promise to run a unit on one host only, unless it is cloned."""
GUARDED_SCRIPTS = SCRIPTS_WITH_UNIT | {"filesystem"}

_CLUSTER_FILESYSTEMS = frozenset(("gfs2", "ocfs2"))
_FILESYSTEM_WITHOUT_SHARED_DISK = re.compile(
    r"nfs4?|efs|aznfs|cifs|smb.*|ceph|glusterfs|lustre|9p|virtiofs|fuse\..*|tmpfs|overlay|none|iso9660|squashfs"
)
"""Matches the file systems whose writers a server arbitrates, or that have no disk to write to."""
_WEB_SERVER_UNIT = re.compile(r"nginx|openresty|angie|apache2|httpd|lighttpd|caddy|h2o|haproxy|traefik|envoy|varnish")
_DATABASE_UNITS = {
    "postgresql": re.compile(r"postgresql(-[\d.]+)?"),
    "mariadb": re.compile(r"mariadb|mysqld?"),
    "redis": re.compile(r"(redis|valkey)(-server)?"),
}
"""Matches the units of the servers that `crm database init` takes. They replicate only if somebody sets that up."""
_CLUSTERED_STORE_UNIT = re.compile(
    r"patroni|mongodb?|couchdb|cassandra|clickhouse-server|etcd|zookeeper|elasticsearch|opensearch|rabbitmq-server|kafka|slapd"
    r"|influxdb|mssql-server"
)
"""Matches the units of other servers with data. Whoever runs one on every host relies on its own replication."""
_MISSING_SETTINGS_BY_CODE = {
    NO_NOTIFY_CODE: "meta notify=true to the clone",
    UNCHECKED_REPLICA_CODE: "max_slave_lag=1 and test_table=mysql.user, and OCF_CHECK_LEVEL=10 to the replica's monitor",
}


class Surroundings(NamedTuple):
    """What the configuration does not tell. The functions are called only if a new resource depends on their answer.

    - `voter_count` returns how many parties decide about quorum, whether or not they have joined yet.
    - `fitting_fencing` returns the advice for fencing hosts like this one.
    - `replicates_itself` takes a key of `_DATABASE_UNITS`, and returns True if Galera or Sentinel is set up for that server.
    """

    voter_count: Callable[[], int]
    fitting_fencing: Callable[[], str]
    replicates_itself: Callable[[str], bool]


def data_risks(
    before: Configuration, after: Configuration, scripts_by_id: Mapping[str, Collection[str]], surroundings: Surroundings
) -> Iterator[Report]:
    """Yield an error for each resource that `after` adds, and whose data could get two writers, be left behind or lose rows.

    `scripts_by_id` names, for each object that a script has made, that script and those that it includes.
    """
    is_fenced = option_value(after.root, "fencing-enabled") == "true"
    guards_disks = not is_fenced and _was_made_by_init(before)
    # What is kept on one node has no second writer. It counts as new once it may leave that node.
    known = set(map(_identity, _primitives_that_may_move(before)))
    for primitive in (each for each in _primitives_that_may_move(after) if _identity(each) not in known):
        scripts = scripts_by_id.get(primitive.get("id", ""), ())
        if agent_of(primitive)[2] in ("mysql", "pgsql"):
            yield from _unprotected_replica(after, primitive)
        if not is_fenced and (guards_disks or "filesystem" in scripts):
            yield from _unfenced_disk(primitive, surroundings)
        if agent_of(primitive)[0] == "systemd" and not SCRIPTS_WITH_UNIT.isdisjoint(scripts):
            yield from _data_left_behind(after, primitive, surroundings)
            if not is_fenced:
                yield from _second_copy(after, primitive, scripts, surroundings)


def _unprotected_replica(configuration: Configuration, primitive: Element) -> Iterator[Report]:
    """Yield an error for each missing setting of a clone whose owner expects that no host serves with old data."""
    default = "wait" if option_value(configuration.root, "lone-boot") == "serve" else "start"
    item = configuration.find(primitive.get("id", ""))
    if item is None or meta_attributes_of(primitive).get("old-data", default) != "wait":
        return
    for found in unprotected_replica_warnings(configuration, item):
        remedy = f"use crm database init; or add {_MISSING_SETTINGS_BY_CODE[found.code]}; or accept the risk with old-data=start"
        yield error(found.code, found.what, "a failover could lose rows", remedy)


def _unfenced_disk(primitive: Element, surroundings: Surroundings) -> Iterator[Report]:
    is_mirror = agent_of(primitive) == DRBD_AGENT
    if not (is_mirror or _mounts_shared_disk(primitive)) or _split_brain_of(primitive) in ("corrupt-data", "lose-writes"):
        return
    harm, word = ("the writes of one are lost", "lose-writes") if is_mirror else ("that destroys the data", "corrupt-data")
    yield error(
        "risk.unfenced-disk",
        f"{primitive.get('id')} needs fencing, which is off",
        f"two hosts that lose contact both write to the disk, and {harm}",
        f"first set up fencing: {surroundings.fitting_fencing()}; or accept the risk with split-brain={word}",
    )


def _second_copy(
    configuration: Configuration, primitive: Element, scripts: Collection[str], surroundings: Surroundings
) -> Iterator[Report]:
    """Yield an error if both sides of a split would run the unit. A cluster of one node is about to become a pair."""
    voters = max(len(configuration.configuration.xpath("nodes/node[not(@type='remote')]")), surroundings.voter_count())
    is_accepted = _split_brain_of(primitive) in ("run-twice", "corrupt-data")
    if is_accepted or _WEB_SERVER_UNIT.fullmatch(_unit_name(primitive)) or _is_cloned(primitive):
        return
    if "database" in scripts and any(map(_mounts_shared_disk, _moving_with(configuration, primitive))):
        return  # The disk needs fencing, so the advice of a third vote would mislead.
    word = (
        "accept the risk with split-brain=corrupt-data"
        if "database" in scripts
        else "if two copies do no harm: split-brain=run-twice"
    )
    policy = option_value(configuration.root, "no-quorum-policy")
    if voters < 3:
        cause = "with neither a third vote nor fencing"
        vote = "first add the second node, and then a third vote" if voters == 1 else "add a third vote"
        remedy = f"{vote}: {third_vote_command(configuration.root)}; or fencing: {surroundings.fitting_fencing()}"
    elif policy in QUORUM_POLICIES_THAT_KEEP_RESOURCES:
        cause, remedy = f"with no-quorum-policy={policy} and no fencing", OBEY_VOTE_COMMAND
    else:
        return
    yield error(
        "risk.second-copy",
        f"{primitive.get('id')} cannot be kept to one host",
        f"{cause}, it runs on both sides of a split",
        f"{remedy}; or {word}",
    )


def _data_left_behind(configuration: Configuration, primitive: Element, surroundings: Surroundings) -> Iterator[Report]:
    """Yield an error if the unit is a database that would serve each host's own, unrelated files."""
    unit = _unit_name(primitive)
    kind = next((kind for kind, pattern in _DATABASE_UNITS.items() if pattern.fullmatch(unit)), "")
    if not (kind or _CLUSTERED_STORE_UNIT.fullmatch(unit)) or meta_attributes_of(primitive).get("old-data") == "start":
        return
    if _is_cloned(primitive):
        if not kind or surroundings.replicates_itself(kind):
            return
    elif any(map(_is_storage, _moving_with(configuration, primitive))):
        return
    replicated = f"crm database init {quoted(kind)}" if kind else "set up its own replication, and add runs=everywhere"
    yield error(
        "risk.data-left-behind",
        f"the data of {primitive.get('id')} would stay behind on one host",
        "after a failover, clients would get the other host's unrelated data",
        f"to replicate it: {replicated}; for a shared disk: crm script show database; if any host's data will do: old-data=start",
    )


def _was_made_by_init(configuration: Configuration) -> bool:
    """Return True if the configuration has the option lone-boot, which `crm cluster init` sets and Pacemaker lacks."""
    return configuration.configuration.find("crm_config/*/nvpair[@name='lone-boot']") is not None


def _primitives_that_may_move(configuration: Configuration) -> Iterator[Element]:
    """Yield the primitives, except those that a rule bans from all nodes but one, as `nodes=NODE` of a script does."""
    ban = "rule[@score='-INFINITY'][count(*)=1]/expression[@attribute='#uname'][@operation='ne']"
    kept = set(configuration.configuration.xpath(f"constraints/rsc_location[{ban}]/@rsc"))
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        if kept.isdisjoint((primitive.get("id"), outermost_container(primitive).get("id"))):
            yield primitive


def _identity(primitive: Element) -> tuple[object, ...]:
    """Return what makes a resource the same one as before, whatever its id and its other settings."""
    agent = agent_of(primitive)
    parameters = parameters_of(primitive) if agent[2] in ("Filesystem", "ZFS", "drbd") else {}
    return agent, _is_cloned(primitive), *map(parameters.get, ("device", "pool", "drbd_resource"))


def _is_cloned(primitive: Element) -> bool:
    return outermost_container(primitive).tag in ("clone", "master")


def _split_brain_of(primitive: Element) -> str:
    return meta_attributes_of(primitive).get("split-brain", "").lower()


def _unit_name(primitive: Element) -> str:
    """Return the name of the unit without its instance, such as `postgresql` for `postgresql@15-main.service`."""
    return agent_of(primitive)[2].removesuffix(".service").partition("@")[0]


def _mounts_shared_disk(primitive: Element) -> bool:
    """Return True if the resource writes to a block device that other hosts reach too.

    A clone of an ordinary file system mounts each host's own disk. A DRBD device is judged with the DRBD resource.
    """
    agent = agent_of(primitive)[2]
    if agent != "Filesystem":
        return agent == "ZFS" and not _is_cloned(primitive)
    parameters = parameters_of(primitive)
    fstype, options = parameters.get("fstype", ""), parameters.get("options", "").split(",")
    if _FILESYSTEM_WITHOUT_SHARED_DISK.fullmatch(fstype) or not {"ro", "bind", "rbind"}.isdisjoint(options):
        return False
    return not parameters.get("device", "").startswith("/dev/drbd") and (
        fstype in _CLUSTER_FILESYSTEMS or not _is_cloned(primitive)
    )


def _is_storage(primitive: Element) -> bool:
    agent = agent_of(primitive)[2]
    return agent in ("Filesystem", "ZFS", "drbd") or agent.endswith(".mount")


def _moving_with(configuration: Configuration, primitive: Element) -> Iterator[Element]:
    """Yield the primitives that groups and mandatory colocations keep on the node of this one."""
    ties = [
        {outermost_container(each) for each in map(configuration.find_resource, referenced_resource_ids(tie)) if each is not None}
        for tie in configuration.configuration.iterfind("constraints/rsc_colocation")
        if parse_score(tie.get("score")) == INFINITY
    ]
    together = {outermost_container(primitive)}
    while more := set().union(*(tie for tie in ties if tie & together)) - together:
        together |= more
    return (each for top in together for each in top.iter("primitive"))
