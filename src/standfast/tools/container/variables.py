"""Reads a container's variables as their author meant them, and finds the names that are misspelt.

`docker run --env-file` and Compose's list form pass quotes and spaces on, and a YAML block ends in a newline.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from standfast.base.cib_values import FALSE_SPELLINGS, is_true
from standfast.base.report import Refused, Report, error
from standfast.base.text_input import decode_text_file
from standfast.base.unknown_names import did_you_mean, nearest_word
from standfast.cli.option_parser import Option
from standfast.shell.crmsh_options import INIT_OPTIONS

PREFIX = "STANDFAST_"
NODES_VARIABLE, CRM_FILE_VARIABLE, KEY_FILE_VARIABLE = f"{PREFIX}NODES", f"{PREFIX}CRM_FILE", f"{PREFIX}KEY_FILE"
WITNESS_VARIABLE, TOKEN_VARIABLE, FORCE_VARIABLE = f"{PREFIX}WITNESS", f"{PREFIX}TOKEN", f"{PREFIX}FORCE"
DELETIONS_VARIABLE = f"{PREFIX}ALLOW_DELETIONS"
VIP_VARIABLE, CHECK_VARIABLE = f"{PREFIX}VIP", f"{PREFIX}CHECK"
WORDS_FOR_NONE = FALSE_SPELLINGS | {"none", "null", "~"}
"""What people write, and what templates print, to turn something off."""

PREFIX_SIMILARITY_MIN = 0.85
"""A name whose first word has at least this similarity (0 to 1) to the prefix was meant for Standfast."""
_OTHER_VARIABLES_PATTERN = re.compile(rf"{PREFIX}(CONFIG|RUN_DIR|STATE_DIR|METADATA_URL|(\w+_)?SERVICE_\w+|(\w+_)?PORT(_\w+)?)")
"""Matches the variables of the daemons, and those that Kubernetes sets for services such as standfast or standfast-web."""
_QUOTED_PATTERN = re.compile("\"([^\"]*)\"|'([^']*)'|\u201c([^\u201d]*)\u201d|\u2018([^\u2019]*)\u2019")


def _variable_of(option: Option) -> str:
    return PREFIX + next((name for name in option.names if len(name) > 1), option.names[0]).upper().replace("-", "_")


OPTION_BY_VARIABLE = {_variable_of(option): option for option in INIT_OPTIONS if option.key not in ("idle", "yes")}
_KNOWN = (
    NODES_VARIABLE,
    WITNESS_VARIABLE,
    TOKEN_VARIABLE,
    DELETIONS_VARIABLE,
    FORCE_VARIABLE,
    CRM_FILE_VARIABLE,
    KEY_FILE_VARIABLE,
    *OPTION_BY_VARIABLE,
)


def value_of(environment: Mapping[str, str], name: str) -> str:
    """Return a variable's value without surrounding spaces and quotes, or "" if it is not set."""
    value = decode_text_file(environment.get(name, "").encode(errors="surrogateescape"), name).strip()
    quoted = _QUOTED_PATTERN.fullmatch(value)
    return quoted[quoted.lastindex or 0].strip() if quoted else value


def flag_of(name: str, value: str) -> bool:
    """Return what the value of a flag means. An empty one is False. Raise Refused if it is neither true nor false."""
    if value and not is_true(value) and value.lower() not in WORDS_FOR_NONE:
        raise variable_error(name, value, "", "true or false")
    return is_true(value)


def variable_error(name: str, value: str, why: str, remedy: str) -> Refused:
    return Refused(error("container.variable", f"{name} cannot be {value[:60]!r}", why, remedy))


def unknown_variable_errors(environment: Mapping[str, str]) -> Iterator[Report]:
    """Yield an error for each variable that seems meant for Standfast, but is not known."""
    for name in environment:
        if name in _KNOWN or _OTHER_VARIABLES_PATTERN.fullmatch(name):
            continue
        words = re.findall("[A-Z0-9]+", name.upper().removeprefix("EXPORT "))
        first = words[0][: len(PREFIX) - 1] if words else ""
        if nearest_word(first, [PREFIX.rstrip("_")], likeness=PREFIX_SIMILARITY_MIN):
            remedy = did_you_mean("_".join(words), _KNOWN, "standfast container --help lists the variables")
            yield error("container.unknown-variable", f"the variable {ascii(name)[1:-1]} is not known", "", remedy)
