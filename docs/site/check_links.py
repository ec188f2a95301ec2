"""Fails if a page in the given directory links to a file or an anchor that the site doesn't have.

Zensical checks only the links that are written in Markdown, and the API reference has most of its links in HTML.
"""

import os
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors = set()
        self.links = set()
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.anchors.add(value)
            elif name in ("href", "src") and value:
                self.links.add(value)


def is_broken(link, origin, site, pages):
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return False
    target = Path(os.path.normpath(origin.parent / unquote(url.path))) if url.path else origin
    if target.is_dir():
        target /= "index.html"
    if url.fragment:
        return target not in pages or unquote(url.fragment) not in pages[target].anchors
    return not (target.is_relative_to(site) and target.exists())


def main(site):
    # The error page can appear at any address, so its links are absolute.
    pages = {path: Page(path) for path in site.rglob("*.html") if path != site / "404.html"}
    if site / "index.html" not in pages:
        sys.exit(f"{site} has no front page")
    broken = [
        f"{path.relative_to(site)}: broken link: {link}"
        for path, page in pages.items()
        for link in page.links
        if is_broken(link, path, site, pages)
    ]
    if broken:
        sys.exit("\n".join(sorted(broken)))


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
