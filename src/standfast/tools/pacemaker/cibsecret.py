"""`cibsecret` manages secret resource parameters, whose values are stored in files on the nodes instead of in the CIB."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from standfast.base.secret_versions import SECRET_BYTES_MAX
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import run_tool_that_prints_directly

COMMAND = CommandLineDefinition(
    "cibsecret",
    "Keep the value of a sensitive parameter in files that only root can read, and not in the configuration, where every member "
    "of haclient can. The other nodes get the value over the cluster's encrypted links (with Corosync or etcd: over ssh).",
    {"Options": (option("files-only", "C", text="use the files alone, not the configuration"),)},
    forms=(),
    usage="[-C] COMMAND [RESOURCE PARAMETER [VALUE]]",
    notes="""Commands:
  set RESOURCE PARAMETER [VALUE]   store a value; without one it is asked for, or read from standard input
  get RESOURCE PARAMETER           print it
  check RESOURCE PARAMETER         verify the value on this host
  stash RESOURCE PARAMETER         move a value from the configuration into a secret
  unstash RESOURCE PARAMETER       put it back into the configuration
  delete RESOURCE PARAMETER        delete the parameter and its value
  sync                             copy all secrets of this host to the other nodes
""",
)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_that_prints_directly(COMMAND, _run_cibsecret, argv)


def _run_cibsecret(options: ParsedOptions, _: Sequence[str]) -> int:
    from standfast.shell.editing.resource_secrets import run_secret_command
    from standfast.shell.shell_output import Output
    from standfast.shell.shell_session import Session

    verb, *words = options.rest or ("",)
    if verb == "set" and len(words) == 2:
        words.append(_prompt_for_value())
    return 0 if run_secret_command(Session(Output()), verb, words, uses_cib="files-only" not in options) else 1


def _prompt_for_value() -> str:
    if not sys.stdin.isatty():
        # Read one character more than the limit, so that an overlong value is refused instead of truncated.
        return sys.stdin.readline(SECRET_BYTES_MAX + 1).rstrip("\n")
    from getpass import getpass

    return getpass("Enter value: ")
