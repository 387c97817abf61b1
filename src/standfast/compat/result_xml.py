"""The XML that every tool prints for `--output-as=xml`: `<pacemaker-result>`, ended by `<status>` (api-version 2.25)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from standfast.compat.exit_codes import exit_text
from standfast.compat.xml_text import tag

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.base.report import Refused

API_VERSION = "2.25"


class Tree:
    """An XML document as indented lines. `with tree.open(...)` closes the element at the end of the block."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self._names: list[str] = []

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self.close()

    def leaf(self, name: str, /, **attributes: str | None) -> None:
        """An element without children. Two underscores at the end of a name turn its others into dashes."""
        self.element(name, _named(attributes))

    def element(self, name: str, attributes: Mapping[str, str | None]) -> None:
        """An element without children, whose attributes have any names."""
        self.lines.append("  " * len(self._names) + tag(name, attributes))

    def open(self, name: str, /, **attributes: str | None) -> Tree:
        self.lines.append("  " * len(self._names) + tag(name, _named(attributes), is_open=True))
        self._names.append(name)
        return self

    def text(self, name: str, /, content: str, **attributes: str | None) -> None:
        """An element with text."""
        safe = content.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
        self.lines.append("  " * len(self._names) + tag(name, _named(attributes), is_open=True) + f"{safe}</{name}>")

    def quoted(self, name: str, /, content: str) -> None:
        """An element that holds XML or an agent's output as a text."""
        safe = content.replace("]]>", "]]]]><![CDATA[>")
        self.lines.append("  " * len(self._names) + f"<{name}><![CDATA[{safe}]]></{name}>")

    def listing(self, title: str, items: Sequence[str], item_name: str | None = None) -> None:
        with self.open("list", name=title, count=str(len(items))):
            for item in items:
                self.text("item", item, name=item_name)

    def command(self, code: int, stdout: str, stderr: str) -> None:
        """How an agent ended, and what it printed."""
        with self.open("command", code=str(code)):
            for source, text in (("stdout", stdout), ("stderr", stderr)):
                if text:
                    self.text("output", text, source=source)

    def close(self) -> None:
        """The end of the innermost element; one that got no children is written empty."""
        name = self._names.pop()
        start = "  " * len(self._names) + f"<{name}"
        if self.lines[-1].startswith((start + ">", start + " ")) and not self.lines[-1].endswith(("/>", f"</{name}>")):
            self.lines[-1] = self.lines[-1][:-1] + "/>"
        else:
            self.lines.append("  " * len(self._names) + f"</{name}>")


def _named(attributes: Mapping[str, str | None]) -> dict[str, str | None]:
    """`last_rc_change__` is written last-rc-change."""
    return {(name[:-2].replace("_", "-") if name.endswith("__") else name): value for name, value in attributes.items()}


def begin_result(request: str) -> Tree:
    """An open document for the tool's output. `request` is the command line."""
    tree = Tree()
    tree.open("pacemaker-result", api_version__=API_VERSION, request=request)
    return tree


def end_result(tree: Tree, code: int = 0, errors: Sequence[str] = ()) -> str:
    """The whole document, with the exit status as its last element."""
    with tree.open("status", code=str(code), message=exit_text(code)):
        if errors:
            with tree.open("errors"):
                for sentence in errors:
                    tree.text("error", sentence)
    tree.close()
    return "\n".join(tree.lines) + "\n"


def refusal_xml(request: str, refused: Refused) -> str:
    errors = [f"{request.partition(' ')[0]}: {report.sentence()}" for report in refused.reports]
    return end_result(begin_result(request), refused.exit_code, errors)
