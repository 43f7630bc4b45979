"""MkDocs hooks that make the site from pages which are written to be read in the repository."""
import pathlib
import re
from typing import Any


def anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)


def on_config(config: Any) -> Any:
    """The navigation is the index, so that each page is listed in one place."""
    index = (pathlib.Path(config["docs_dir"]) / "README.md").read_text()
    config["nav"] = [{"Index": "README.md"}]
    for section in index.split("\n## ")[1:]:
        pages = re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
        config["nav"].append({section.splitlines()[0]: [{title: path} for title, path in pages]})
    config["mdx_configs"].setdefault("toc", {})["slugify"] = anchor
    return config


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Files outside of docs/ are not on the site, so a link to one becomes its path in the source."""
    return re.sub(r"\[([^\]]+)\]\(\.\./([^)#]+)[^)]*\)", lambda link: f"`{link[2]}`" if link[1] in link[2] else f"{link[1]} (`{link[2]}`)", markdown)
