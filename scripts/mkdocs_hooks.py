"""Hooks of MkDocs: the README is the site's overview, and links work both in the repository and on the site."""

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
_LINK = re.compile(r"\[([^\]]+)\]\(([^):#\s]+)[^):\s]*\)")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the README."""
    readme = re.sub(r"\]\((?!#|https://)", "](../", (ROOT / "README.md").read_text()).replace("](../docs/", "](")
    files.append(File.generated(config, "overview.md", content=readme))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Name the files of the repository that are not on the site, instead of linking to them."""

    def on_site(link: re.Match[str]) -> str:
        target = Path(os.path.normpath((DOCS / page.file.src_uri).parent / link[2]))
        if not target.is_relative_to(DOCS):
            return f"{link[1]} (`{target.relative_to(ROOT)}`)"
        return link[0]

    return _LINK.sub(on_site, markdown)
