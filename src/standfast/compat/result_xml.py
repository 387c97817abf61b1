"""Builds the XML frame that every tool prints for `--output-as=xml` (api-version 2.25).

The frame is a `<pacemaker-result>` element whose last child is `<status>`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from standfast.compat.exit_codes import exit_code_description
from standfast.compat.xml_text import format_tag

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.base.report import Refused

API_VERSION = "2.25"


class XmlBuilder:
    """Builds an XML document as indented lines. `with tree.open(...)` closes the element at the end of the block."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self._names: list[str] = []

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self.close()

    def add_empty_element(self, name: str, /, **attributes: str | None) -> None:
        """Add an empty XML element whose attributes are given as keyword arguments.

        To get dashes in a name, end its keyword with two underscores: `last_rc_change__` becomes `last-rc-change`.
        """
        self.element(name, _keywords_to_xml_attributes(attributes))

    def element(self, name: str, attributes: Mapping[str, str | None]) -> None:
        """Add an empty XML element whose attributes are given as a mapping. The attribute names are not converted."""
        self.lines.append("  " * len(self._names) + format_tag(name, attributes))

    def open(self, name: str, /, **attributes: str | None) -> XmlBuilder:
        self.lines.append("  " * len(self._names) + format_tag(name, _keywords_to_xml_attributes(attributes), is_open=True))
        self._names.append(name)
        return self

    def text(self, name: str, /, content: str, **attributes: str | None) -> None:
        """Add an element that contains the escaped text `content`."""
        safe = content.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
        self.lines.append(
            "  " * len(self._names) + format_tag(name, _keywords_to_xml_attributes(attributes), is_open=True) + f"{safe}</{name}>"
        )

    def add_cdata_element(self, name: str, /, content: str) -> None:
        """Add an element that wraps `content`, such as XML or an agent's output, in a CDATA section."""
        safe = content.replace("]]>", "]]]]><![CDATA[>")
        self.lines.append("  " * len(self._names) + f"<{name}><![CDATA[{safe}]]></{name}>")

    def add_list(self, title: str, items: Sequence[str], item_name: str | None = None) -> None:
        with self.open("list", name=title, count=str(len(items))):
            for item in items:
                self.text("item", item, name=item_name)

    def command(self, code: int, stdout: str, stderr: str) -> None:
        """Add a `<command>` element with an agent's exit code, stdout and stderr."""
        with self.open("command", code=str(code)):
            for source, text in (("stdout", stdout), ("stderr", stderr)):
                if text:
                    self.text("output", text, source=source)

    def close(self) -> None:
        """Close the innermost open element. If it has no children, write it as an empty element."""
        name = self._names.pop()
        start = "  " * len(self._names) + f"<{name}"
        if self.lines[-1].startswith((start + ">", start + " ")) and not self.lines[-1].endswith(("/>", f"</{name}>")):
            self.lines[-1] = self.lines[-1][:-1] + "/>"
        else:
            self.lines.append("  " * len(self._names) + f"</{name}>")


def _keywords_to_xml_attributes(attributes: Mapping[str, str | None]) -> dict[str, str | None]:
    """Convert keyword arguments to XML attributes. A name that ends in two underscores gets dashes (`a_b__` to `a-b`)."""
    return {(name[:-2].replace("_", "-") if name.endswith("__") else name): value for name, value in attributes.items()}


def begin_pacemaker_result(request: str) -> XmlBuilder:
    """Return an XML builder with an open `<pacemaker-result>` element. `request` is the tool's command line."""
    tree = XmlBuilder()
    tree.open("pacemaker-result", api_version__=API_VERSION, request=request)
    return tree


def end_pacemaker_result(tree: XmlBuilder, code: int = 0, errors: Sequence[str] = ()) -> str:
    """Append the exit status, close the document and return its text."""
    with tree.open("status", code=str(code), message=exit_code_description(code)):
        if errors:
            with tree.open("errors"):
                for sentence in errors:
                    tree.text("error", sentence)
    tree.close()
    return "\n".join(tree.lines) + "\n"


def error_result_xml(request: str, refused: Refused) -> str:
    errors = [f"{request.partition(' ')[0]}: {report.as_one_line()}" for report in refused.reports]
    return end_pacemaker_result(begin_pacemaker_result(request), refused.exit_code, errors)
