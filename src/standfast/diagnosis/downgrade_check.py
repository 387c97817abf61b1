"""Names what a cluster uses and the last release lacks, with the steps that remove it before a downgrade. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.database_records import BUILT_IN, REPLICATION
from standfast.base.declared_files import FILES_AGENT
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Report, error
from standfast.base.roll_record import read_roll
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER

LAST_RELEASE = "0.9.0"
"""The only release to which a cluster can be downgraded."""

_PACKAGE_VERSION_PATTERN = re.compile(r"[_-](\d+)\.(\d+)\.(\d+)([~.]dev)?")


def check_package_versions(package_names: Sequence[str]) -> Iterator[Report]:
    """Yield an error for each package whose file name shows a version before the last release."""
    for name in package_names:
        if found := _PACKAGE_VERSION_PATTERN.search(name):
            *numbers, is_prerelease = found.groups()
            if (*map(int, numbers), not is_prerelease) < (*map(int, LAST_RELEASE.split(".")), True):
                remedy = f"downgrade to {LAST_RELEASE}, and then use that release's command"
                yield error("downgrade.release", f"{name} is too old", f"a downgrade goes only to {LAST_RELEASE}", remedy)


def check_new_features(cib: Element) -> Iterator[Report]:
    """Yield an error for each thing that the last release would not run as this one does. It may ignore what is harmless."""
    if read_roll(cib) is not None:
        yield _lacks("crm cluster roll", "a roll is under way", "let it finish, or run: crm cluster roll cancel")
    for template in cib.iterfind("configuration/resources/template"):
        if agent_of(template) == FILES_AGENT:
            why = f"{parameters_of(template).get('path')} would no longer be copied"
            yield _lacks("the script files", why, f"crm configure delete {quoted(template.get('id', ''))}")
    for primitive in cib.iterfind("configuration/resources//primitive"):
        meta = meta_attributes_of(primitive)
        if agent_of(primitive)[2] == "mysql" and meta.get(REPLICATION) == BUILT_IN:
            yield from _check_mariadb(primitive.get("id", ""), parameters_of(primitive))
        if meta.get(REPLICATION_KEY) == SECRET_FILE_PLACEHOLDER:
            yield _replication_key_error(primitive)


def _check_mariadb(name: str, parameters: dict[str, str]) -> Iterator[Report]:
    marks = {"binary": "/usr/sbin/mariadbd", "max_slave_lag": "1", "reader_attribute": f"{name}-follows"}
    for mark, value in marks.items():
        if parameters.get(mark) != value:
            why = f"it protects the rows of {name} only with {mark}={value}"
            remedy = f"crm resource param {quoted(name)} set {quoted(mark)} {quoted(value)}"
            yield _lacks(f"the meta attribute {REPLICATION}", why, remedy)
    if is_true(parameters.get("replication_require_ssl", "")) and not parameters.get("replication_master_ssl_ca"):
        remedy = (
            f"on the primary, run ALTER USER ... REQUIRE NONE for each account of {parameters.get('replication_user')}; "
            f"then: crm resource param {quoted(name)} delete replication_require_ssl"
        )
        yield _lacks("replication with a server's own certificate", f"the replica of {name} could not connect", remedy)


def _replication_key_error(primitive: Element) -> Report:
    name = primitive.get("id", "")
    remedy = f"crm resource meta {quoted(name)} delete {quoted(REPLICATION_KEY)}"
    if agent_of(primitive)[2] == "redis":
        remedy = f"with the tls-port at the end of redis.conf: crm resource param {quoted(name)} set port PORT; then: {remedy}"
    elif agent_of(primitive)[2] == "mysql":  # The last release controls the other server through that user.
        user = parameters_of(primitive).get("replication_user")
        remedy = f"on the primary, run GRANT ALL PRIVILEGES ON *.* for each account of {user}; then: {remedy}"
    why = f"it would discard the key of {name}. The hosts keep their TLS files, but a new host gets none"
    return _lacks(f"the meta attribute {REPLICATION_KEY}", why, remedy)


def _lacks(feature: str, why: str, remedy: str) -> Report:
    return error("downgrade.feature", f"{LAST_RELEASE} lacks {feature}", why, remedy)
