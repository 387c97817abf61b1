"""Keeps what `crm database init` has learned from a server, when a text that cannot know it is applied.

A script's line yields the usual paths and no login. Applied as it is, it would restart the database on other data, or lock the
replica out. A text that was saved from the cluster names the replication key, and means what it says.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from standfast.base.primitive_settings import meta_attributes_of, parameters_of
from standfast.base.report import Report, notice
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.crm_language.configuration import Configuration, remove_from_parent

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

REPLICATION_USER = "standfast_replication"
"""The database user that `crm database init` creates. Its password is replaced, so the name must be nobody else's."""
_LOGIN = ("repuser", "primary_conninfo_opt", "replication_user", "replication_passwd")
_FROM_THE_SERVER = (
    *("pgctl", "psql", "pgdata", "pgport", "pgdba", "socketdir", "tmpdir", "logfile", "config"),
    *("binary", "datadir", "socket", "pid", "log", "user", "group", "replication_port", "replication_require_ssl"),
    *(f"replication_master_ssl_{kind}" for kind in ("ca", "cert", "key")),
)


def keep_adopted_parameters(present: Configuration, wanted: Configuration) -> Iterator[Report]:
    """Give the databases in `wanted` the paths and the login that they have in `present`. Yield a notice if the text differs."""
    for old in present.configuration.xpath("resources/*/primitive[@type='pgsql' or @type='mysql']"):
        new = wanted.find_resource(old.get("id", ""))
        if new is None or new.get("type") != old.get("type") or (target := new.find("instance_attributes")) is None:
            continue
        names, stated, overruled = _kept_names(old, new), parameters_of(new), []
        for pair in (each for each in old.iterfind("instance_attributes/nvpair") if each.get("name") in names):
            name, value = pair.get("name"), pair.get("value", "")
            for other in new.xpath("instance_attributes/nvpair[@name=$name]", name=name):
                other.set("value", value)
            if name not in stated:
                target.append(copy.deepcopy(pair))
            elif stated[name] != value and name not in _LOGIN:
                overruled.append(f"{name}={value}")
        if REPLICATION_KEY in meta_attributes_of(old) and names:
            drop_check_as_root(new)
        if overruled:
            what, remedy = f"{old.get('id')} keeps {' '.join(overruled)}", "to use another server: crm help database source"
            yield notice("crm.left-alone", what, "its server has said so", remedy)


def _kept_names(old: Element, new: Element) -> tuple[str, ...]:
    if meta_attributes_of(old).get(REPLICATION_KEY) == SECRET_FILE_PLACEHOLDER:
        return () if REPLICATION_KEY in meta_attributes_of(new) else (*_LOGIN, *_FROM_THE_SERVER)
    return _LOGIN if has_generated_user(parameters_of(old)) and not has_generated_user(parameters_of(new)) else ()


def has_generated_user(parameters: Mapping[str, str]) -> bool:
    return REPLICATION_USER in (parameters.get("repuser"), parameters.get("replication_user"))


def drop_check_as_root(primitive: Element) -> None:
    """Drop the check for which the mysql agent logs in as root without a password. The cluster queries the server anyway."""
    for settings in primitive.xpath("operations/op/instance_attributes[count(*) = 1][nvpair/@name='OCF_CHECK_LEVEL']"):
        remove_from_parent(settings)
