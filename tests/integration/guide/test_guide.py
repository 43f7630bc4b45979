"""The guide is true: its commands run in order on three nodes, and print what its pages show."""
import os
import pathlib
import re

import pytest

from basics.servers import INSTALLED_MAJOR
from guide_pages import Page, Step, guide
from guide_reader import Reader
from guide_site import POSTGRESQL, site

FIRST_PAGES = 3
NEWER_REFUSAL = ("login rejected", "no authentication method is found")


def follow(work, pages, outdated, rewrite):
    with site(work, outdated) as machines:
        reader = Reader(machines, rewrite)
        for page in pages:
            reader.follow(page)


def for_this_debian(page):
    """The pages show Debian 12. A later one has another PostgreSQL, and a PgBouncer with other messages."""
    for step in page.steps if INSTALLED_MAJOR > 15 else ():
        step.shown = [re.sub(r"\b15(?=\.\d| main)", str(INSTALLED_MAJOR), line) for line in step.shown if "PgBouncer 1.18" not in line]
        step.shown = [line.replace(*NEWER_REFUSAL) for line in step.shown]
        step.until = step.until.replace(*NEWER_REFUSAL)
    return page


def chosen(pages, names):
    """Every page builds on the first ones, so those always run."""
    unknown = set(names) - {page.path.stem for page in pages}
    assert not unknown, f"PGREGENT_GUIDE_PAGES: docs/guide has no page {', '.join(sorted(unknown))}"
    return pages[:FIRST_PAGES] + [page for page in pages[FIRST_PAGES:] if not names or page.path.stem in names]


@pytest.mark.root
def test_the_first_pages(work):
    follow(work, map(for_this_debian, guide()[:FIRST_PAGES]), outdated=False, rewrite="")


@pytest.mark.root
def test_the_whole_guide(work):
    assert b"output_plugin_libraries" in pathlib.Path(POSTGRESQL, "bin/postgres").read_bytes(), \
        "the guide needs Debian's current minor version of PostgreSQL: run make deps-install-web"
    pages = chosen(guide(), os.environ.get("PGREGENT_GUIDE_PAGES", "").split())
    follow(work, pages, outdated=True, rewrite=os.environ.get("PGREGENT_REWRITE_GUIDE", ""))


def test_each_page_has_commands_and_is_written_back_unchanged():
    for page in guide():
        assert page.steps and page.text() == page.path.read_text(), page.path


@pytest.mark.parametrize("text", ["    node1# true\n", "```console\n$ true\n```\n", "- a list\n  ```console\n",
                                  "<!-- untill: OK -->\n", "<!-- until: OK -->\n"])
def test_nothing_on_a_page_is_passed_over(work, text):
    path = pathlib.Path(work, "page.md")
    path.write_text(text)
    with pytest.raises(AssertionError):
        Page(path)


@pytest.mark.parametrize("shown, printed, same", [
    ("done after 1.4 s at 0/3000148", "done after 950 ms at 1/A0000F8", True),
    ("| 2 MB |\n+------+", "| 10 kB  |\n+--------+", True),
    ("first\n...\nlast", "first\nsecond\nthird\nlast", True),
    ("first\n...\nlast", "first\nlast\nmore", False),
    ("Writes: yes, on node1", "Writes: yes, on node2", False),
    ("PostgreSQL 15.8", "PostgreSQL 18.8", False),
    ("INSERT 0 3", "INSERT 0 2", False),
    ("done after 1.4 s", "done after 3 MB", False),
    ("", "Warning: something new", False),
])
def test_only_values_of_the_same_kind_may_differ(shown, printed, same):
    assert Step("node1", "true", [], shown.splitlines()).shows(printed.splitlines()) == same


def test_a_rewritten_output_keeps_its_omissions():
    step = Step("node1", "true", [], ["same", "old", "...", "last"])
    assert step.abridged(["same", "new", "a", "b", "last", "more"]) == ["same", "new", "...", "last", "more"]
