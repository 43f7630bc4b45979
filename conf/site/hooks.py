"""MkDocs hooks that make the site from pages which are written to be read in the repository."""
import pathlib
import re
from typing import Any

from mkdocs.structure.files import File

ROOT = pathlib.Path(__file__).resolve().parents[2]
FRONT_PAGE = "index.md"
CONTENTS = "contents.md"
# These follow the first paragraph of the front page.
ENTRANCES = f"""
[Set up a cluster](guide/create.md){{.md-button .md-button--primary}}
[Migrate from Patroni](by-hand/migrate.md){{.md-button}}
[All pages]({CONTENTS}){{.md-button}}

![Three nodes with their ports](images/nodes.svg)
"""


def anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)


def pages_of(text: str) -> list[dict[str, Any]]:
    return [{title: path} for title, path in re.findall(r"^(?:-|\d+\.) \[(.+?)\]\((.+?)\)", text, re.MULTILINE)]


def on_config(config: Any) -> Any:
    """The navigation is the index, so that each page is listed in one place."""
    config["nav"] = [{"Home": FRONT_PAGE}, {"All pages": CONTENTS}]
    for section in (ROOT / "docs/README.md").read_text().split("\n## ")[1:]:
        own, *groups = section.split("\n### ")
        config["nav"].append({own.splitlines()[0]: pages_of(own) + [{group.splitlines()[0]: pages_of(group)} for group in groups]})
    config["mdx_configs"].setdefault("toc", {})["slugify"] = anchor
    return config


def on_files(files: Any, config: Any) -> Any:
    """The project's README becomes the front page, so the manual's README needs another name."""
    files.remove(files.get_file_from_path("README.md"))
    for name, source in ((FRONT_PAGE, "README.md"), (CONTENTS, "docs/README.md")):
        file = File(name, config["docs_dir"], config["site_dir"], config["use_directory_urls"])
        file.abs_src_path = str(ROOT / source)
        files.append(file)
    return files


def front_page(readme: str) -> str:
    """Makes the README's links relative to docs/, like those of all other pages."""
    readme = re.sub(r"\]\((docs/)?([^):#][^):]*)\)", lambda link: f"]({link[2]})" if link[1] else f"](../{link[2]})", readme)
    title, introduction, rest = readme.split("\n\n", 2)
    return "\n\n".join((title, introduction, ENTRANCES, rest))


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    if page.file.src_path == FRONT_PAGE:
        markdown = front_page(markdown)
    up = "../" * page.file.src_path.count("/")
    markdown = markdown.replace(f"]({up}README.md", f"]({up}{CONTENTS}")
    # Files outside of docs/ are not on the site, so a link to one becomes its path in the source.
    outside = r"\[([^\]]+)\]\(" + re.escape(up + "../") + r"([^)#]+)[^)]*\)"
    return re.sub(outside, lambda link: f"`{link[2]}`" if link[1] in link[2] else f"{link[1]} (`{link[2]}`)", markdown)


def mark_grid(table: re.Match[str]) -> str:
    """The class on the table itself keeps the theme from styling it."""
    if table[0].count("</th>") < 12:
        return table[0]
    return '<div class="marks">' + table[0].replace("<table>", '<table class="plain">') + "</div>"


def on_page_content(html: str, **_: Any) -> str:
    """Marks the blocks that theme/manual.css treats differently: tables in a program's output, and tables with many columns."""
    html = re.sub(r"<pre>(?=<code[^>]*>[^<]*\+---)", '<pre class="drawn">', html)
    return re.sub(r"<table>.*?</table>", mark_grid, html, flags=re.DOTALL)
