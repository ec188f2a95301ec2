"""Assembles the site's sources in the given directory, from the same Markdown that people read in a clone.

The site mirrors the repository, so relative links work in both. It contains every file that can be reached by
following links from README.md. A link to a public package leads to its API reference, and a link to any other Go code
leads to a listing. The navigation comes from the headings and lists in docs/README.md and docs/reference/api.md.
"""

import os
import re
import shutil
import sys
from pathlib import Path

import yaml

import api
from api import ROOT

HERE = Path(__file__).resolve().parent
INDEX = ROOT / "docs/README.md"
API_INDEX = ROOT / "docs/reference/api.md"

# A link is in Markdown, or in the API reference's HTML. Code is matched too, so that a call such as JSON[T](x) isn't mistaken for a link.
CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]*`|<pre>.*?</pre>|(?P<start>\]\(|<a href=\")(?P<path>[^):#\s\"]+)(?=[#)\"])", re.DOTALL)
INDEX_ENTRY = re.compile(r"(?:-|\d+\.) \[`?(?P<title>[^]`]+)`?\]\((?P<path>[^)]+)\)")

LISTED_LANGUAGES = {".go": "go", ".java": "java", ".txt": "text", "": "text"}


def main(project):
    pages = project / "pages"
    if pages.exists():
        shutil.rmtree(pages)
    shutil.copytree(HERE / "static", pages)
    with api.pkgsite() as server:
        write_pages(pages, server)
    config = yaml.safe_load((HERE / "zensical.yml").read_text(encoding="utf-8"))
    config["nav"] = navigation()
    (project / "zensical.yml").write_text(yaml.safe_dump(config), encoding="utf-8")


def navigation():
    home = {"Home": [{"Overview": "README.md"}, {"Contents": site_path(INDEX)}]}
    packages = {"Go API": [{"All packages": site_path(API_INDEX)}, *outline(API_INDEX)]}
    *tabs, contributing = outline(INDEX)
    return [home, *tabs, packages, contributing]


def outline(index):
    """Returns the pages that an index lists, nested under its headings."""
    chapters = []
    for line in index.read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            chapter = section = []
            chapters.append({line.removeprefix("## "): chapter})
        elif line.startswith("### "):
            section = []
            chapter.append({line.removeprefix("### "): section})
        elif entry := INDEX_ENTRY.match(line):
            target = resolve(index, entry["path"])
            if target != API_INDEX:  # it has its own tab
                section.append({entry["title"]: site_path(target)})
    return chapters


def write_pages(pages, server):
    pending = [ROOT / "README.md"]
    while pending:
        path = pending.pop()
        page = pages / site_path(path)
        if page.exists() or not path.exists():  # check_links.py reports the broken link
            continue
        page.parent.mkdir(parents=True, exist_ok=True)
        if api.is_public_package(path):
            text, targets = rewrite_links(path, api.reference(server, path))
        elif needs_listing(path):
            text, targets = listing(path), []
        elif path.suffix == ".md":
            text, targets = rewrite_links(path, path.read_text(encoding="utf-8"))
        else:
            shutil.copyfile(path, page)
            continue
        page.write_text(text, encoding="utf-8")
        pending.extend(targets)


def resolve(page, link):
    """Returns the file or directory that a link points to. A directory's README stands for the directory."""
    target = (page.parent / link).resolve()
    readme = target / "README.md"
    return readme if readme.exists() else target


def needs_listing(path):
    return path.is_dir() or path.suffix in LISTED_LANGUAGES


def site_path(path):
    name = path.relative_to(ROOT).as_posix().removeprefix(".")  # the generator would skip .ci
    return name + ".md" if needs_listing(path) else name


def rewrite_links(page, text):
    """Returns a page's Markdown with its links pointing into the site, and the paths that it links to."""
    targets = []

    def rewrite(match):
        if not match["path"]:
            return match[0]
        target = resolve(page, match["path"])
        targets.append(target)
        return match["start"] + os.path.relpath(site_path(target), Path(site_path(page)).parent)

    return CODE_OR_LINK.sub(rewrite, text), targets


def listing(path):
    """Returns a page that shows a source file, or the source files in a directory."""
    page = f"---\nsearch:\n  exclude: true\n---\n\n# {path.relative_to(ROOT)}\n"
    if path.is_file():
        return page + code_block(path)
    for entry in sorted(path.iterdir()):
        if entry.is_file() and needs_listing(entry) and not entry.name.endswith("_test.go"):
            page += f"\n## {entry.name}\n" + code_block(entry)
    return page


def code_block(path):
    return api.fenced(LISTED_LANGUAGES[path.suffix], path.read_text(encoding="utf-8"))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
