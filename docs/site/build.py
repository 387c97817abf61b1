"""`./run docs`: build the README and docs/ into a searchable HTML site in build/docs/html.

The pages and the files that they link to are copied with the same layout as in the repository. The same links therefore work
on the site, in an editor and in a repository browser. One more page, which lists the daemons' reports by code, is generated
from the source.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import report_codes

ROOT = Path(__file__).resolve().parents[2]
HERE = Path(__file__).resolve().parent
LINK = re.compile(r"\]\(([^)#\s]+)")
START = "README.md"
MESSAGES = "docs/messages.md"
MENU = {
    "Getting started": [
        "docs/getting-started.md",
        "docs/tutorial.md",
        "docs/containers.md",
        "docs/from-pacemaker.md",
        "docs/from-keepalived.md",
    ],
    "Services": [
        "docs/failover-ip.md",
        "docs/databases.md",
        "docs/file-systems.md",
        "docs/files.md",
        "docs/configuration.md",
    ],
    "Split brain": ["docs/third-vote.md", "docs/fencing.md"],
    "Environments": [
        "docs/networks.md",
        "docs/clouds.md",
        "docs/openstack.md",
        "docs/remote-nodes.md",
        "docs/engines.md",
        "packaging/README.md",
    ],
    "Operations": [
        "docs/operations.md",
        "docs/monitoring.md",
        "docs/troubleshooting.md",
        MESSAGES,
        "CHANGELOG.md",
    ],
    "Reference": ["docs/guarantees.md", "docs/reference.md", "SECURITY.md"],
    "Development": [
        "CONTRIBUTING.md",
        "docs/development/architecture.md",
        "docs/development/protocol.md",
        "docs/development/local-api.md",
        "docs/development/corner-cases.md",
        "docs/development/rare-limits.md",
        "docs/development/threat-model.md",
        "docs/development/figures.md",
        "docs/adr/README.md",
    ],
}
REASONS = "docs/adr"
OUTSIDE_MENU = b"---\norphan: true\n---\n"
"""A header that tells Sphinx that a page is left out of the menu on purpose. Sphinx would otherwise warn."""


def pages() -> list[str]:
    """Return the paths of all pages of the site, except the generated one."""
    reasons = [f"{REASONS}/{path.name}" for path in sorted((ROOT / REASONS).glob("*.md"))]
    return list(dict.fromkeys([START, *(page for part in MENU.values() for page in part if page != MESSAGES), *reasons]))


def linked(page: str) -> set[Path]:
    """Return the files in the repository that a page links to."""
    targets = (match[1] for match in LINK.finditer((ROOT / page).read_text()) if "://" not in match[1])
    paths = {((ROOT / page).parent / target).resolve() for target in targets}
    return {path for path in paths if path.is_file() and path.is_relative_to(ROOT)}


def reachable(listed: list[str]) -> set[Path]:
    """Return the listed pages, and every file to which their links lead, also through pages outside the menu."""
    found: set[Path] = set()
    new = {ROOT / page for page in listed}
    while new:
        found |= new
        new = {target for path in new if path.suffix == ".md" for target in linked(str(path.relative_to(ROOT)))} - found
    return found


def contents(caption: str, listed: list[str]) -> str:
    """Return a MyST toctree for one section of the menu. It is shown in the sidebar, not in the page."""
    return "\n".join(["\n```{toctree}", ":hidden:", *([f":caption: {caption}"] if caption else []), "", *listed, "```\n"])


def lay_out(folder: Path) -> None:
    """Copy the pages and what they link to, and write the menu into the first page."""
    shutil.rmtree(folder, ignore_errors=True)
    listed = pages()
    for path in reachable(listed):
        target = folder / path.relative_to(ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        is_outside_menu = path.suffix == ".md" and str(path.relative_to(ROOT)) not in listed
        target.write_bytes((OUTSIDE_MENU if is_outside_menu else b"") + path.read_bytes())
    (folder / MESSAGES).write_text(report_codes.site_page())
    with (folder / START).open("a") as first:
        first.writelines(contents(caption, part) for caption, part in MENU.items())
    with (folder / REASONS / "README.md").open("a") as reasons:
        reasons.write(contents("", [Path(page).name for page in listed if page.startswith(f"{REASONS}/0")]))


def main(sphinx_python: str) -> int:
    """Copy the pages and build the site with Sphinx. A broken link fails the build.

    Sphinx has a virtualenv of its own, which lacks the libraries that the generated page needs.
    """
    built = ROOT / "build" / "docs"
    lay_out(built / "pages")
    command = [
        sphinx_python,
        "-m",
        "sphinx",
        "-q",
        "-W",
        "--keep-going",
        "-b",
        "html",
        "-c",
        HERE,
        built / "pages",
        built / "html",
    ]
    code = subprocess.run(command, check=False).returncode
    if code == 0:
        shutil.copy(built / "html" / "README.html", built / "html" / "index.html")
        print(f"{built / 'html' / 'index.html'}")
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
