"""MkDocs hooks that give the site the layout of the repository.

A relative link then leads to the same file on the site and on a Git host, also
if that file is outside docs/, and MkDocs checks it like any other.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

ROOT = Path(__file__).parent.parent
INDEX = "docs/README.md"
# The text and the path of a Markdown link, without its anchor.
LINK = re.compile(r"\[([^\]]*)\]\(([^)#]+)")
CODE = re.compile("`[^`]*`")


def on_config(config: MkDocsConfig) -> None:
    """Builds the navigation from the sections of the index and their tables."""
    config.nav = [{"Overview": "README.md"}, {"Contents": INDEX}]
    for section in (ROOT / INDEX).read_text("utf-8").split("\n## ")[1:]:
        title, *lines = section.splitlines()
        rows = (LINK.match(line.removeprefix("| ")) for line in lines)
        config.nav.append(
            {title: [{it[1]: resolve(INDEX, it[2])} for it in rows if it]}
        )


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Returns the theme, the README, docs/, and all files that links lead to."""
    site = Files(it for it in files if it.src_dir != config.docs_dir)
    pending = [f"docs/{it.src_uri}" for it in files if it.src_dir == config.docs_dir]
    pending.append("README.md")
    while pending:
        path = pending.pop()
        # MkDocs reports the links to whatever is skipped here.
        if path in site.src_uris or not (ROOT / path).is_file():
            continue
        site.append(File(path, str(ROOT), config.site_dir, config.use_directory_urls))
        if path.endswith(".md"):
            links = LINK.finditer((ROOT / path).read_text("utf-8"))
            pending.extend(resolve(path, link[2]) for link in links)
    return site


def on_page_markdown(markdown: str, **_: object) -> str:
    """Unescapes the pipes in code in tables, which only a Git host needs escaped."""
    lines = markdown.splitlines()
    return "\n".join(
        CODE.sub(lambda it: it[0].replace("\\|", "|"), line)
        if line.startswith("|")
        else line
        for line in lines
    )


def resolve(page: str, link: str) -> str:
    """Returns the path in the repository that a link on a page leads to."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))
