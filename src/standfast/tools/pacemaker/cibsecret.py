"""`cibsecret` manages secret resource parameters, whose values are stored in files on the nodes instead of in the CIB."""

from __future__ import annotations

import codecs
import sys
from collections.abc import Sequence

from standfast.base.secret_versions import SECRET_BYTES_MAX
from standfast.base.text_input import decode_one_word_file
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
        # Read one byte more than the limit, so that an overlong value is refused instead of truncated.
        line = sys.stdin.buffer.readline(SECRET_BYTES_MAX + 1)
        # An editor on Windows saves a byte order mark or UTF-16, and neither can be part of a password.
        is_from_editor = line.startswith(codecs.BOM_UTF8) or b"\0" in line
        if is_from_editor and len(line) <= SECRET_BYTES_MAX:
            return decode_one_word_file(line)
        return line.decode(errors="surrogateescape").rstrip("\n")
    from getpass import getpass

    return getpass("Enter value: ")
