"""A shell that applies texts to the fake manager, and a text to start from."""

from __future__ import annotations

from pathlib import Path

from tests.unit.shell.shell_rig import Shell

TEXT = """\
# The cluster stores no comments.
primitive vip IPaddr2 params ip=172.16.0.100 cidr_netmask=24 op monitor interval=10s
primitive disk Dummy params fake=1
primitive db Dummy
group data disk db
colocation vip-with-data inf: vip data
property stonith-enabled=false
property no-quorum-policy=ignore
rsc_defaults resource-stickiness=1000
"""
WITHOUT_DATA = "".join(line for line in TEXT.splitlines(keepends=True) if "Dummy" not in line and "data" not in line)
UNCHANGED = "The cluster already matches the text.\n"


class Cluster(Shell):
    consent: tuple[str, ...] = ("--yes",)

    def __init__(self, file: Path) -> None:
        super().__init__(None, ())
        self.path = file

    def apply(self, text: str, *options: str) -> tuple[bool, str, str]:
        self.path.write_text(text)
        self.manager.requests.clear()
        return self.run("configure", "apply", *self.consent, *options, str(self.path))

    def commits(self) -> list[str]:
        return [str(request["operations"]) for request in self.manager.requests if request["verb"] == "cib.apply"]

    def shown(self) -> str:
        return self.run("configure", "show")[1]
