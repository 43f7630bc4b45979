#!/usr/bin/python3 -B
"""Fails for a Markdown link to a missing file or heading, and for a page of the manual that docs/README.md does not list."""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]


def prose(path):
    return re.sub(r"^```.*?^```", "", path.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(path):
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in re.findall(r"^#+ (.*)", prose(path), re.MULTILINE)}


def broken_links(page):
    for target in re.findall(r"\]\(([^)\s:]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        name, _, anchor = target.partition("#")
        path = page.parent / name if name else page
        if not path.exists():
            yield f"{page.relative_to(ROOT)}: there is no file {name}"
        elif anchor and anchor not in anchors(path):
            yield f"{page.relative_to(ROOT)}: there is no heading for {target}"


def main():
    pages = [ROOT / name for name in subprocess.check_output([ROOT / "tests/run/source-files.sh", "*.md"], cwd=ROOT, text=True).split()]
    index = (ROOT / "docs/README.md").read_text()
    problems = [problem for page in pages for problem in broken_links(page)]
    problems += [f"docs/README.md does not list {page.parent.name}/{page.name}" for page in sorted(ROOT.glob("docs/*/*.md"))
                 if f"]({page.parent.name}/{page.name})" not in index]
    for problem in problems:
        print("links:", problem)
    return bool(problems)


if __name__ == "__main__":
    sys.exit(main())
