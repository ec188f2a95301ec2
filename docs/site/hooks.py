"""Builds the site from the same Markdown that people read in a clone.

The site mirrors the repository, so relative links work in both. It contains every file that can be reached by
following links from README.md. A link to a public package leads to its API reference, and a link to any other Go code
leads to a listing. The navigation comes from the headings and lists in docs/README.md.
"""

import os
import re
import subprocess
from pathlib import Path

from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parents[2]
INDEX = ROOT / "docs/README.md"

# Code is matched too, so that a call such as JSON[T](x) isn't mistaken for a link.
CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?P<path>[^):#\s]+)(?=[#)])", re.DOTALL)
INDEX_ENTRY = re.compile(r"(?:-|\d+\.) \[(?P<title>[^]]+)\]\((?P<path>[^)]+)\)")

# A declaration in the output of "go doc", such as "func (s *Stream[K, V]) Filter(" or "type Config struct".
DECLARATION = re.compile(r"^(?:func|type) (?:\((?:\w+ )?\*?(?P<receiver>\w+)[^)]*\) )?(?P<name>\w+)", re.MULTILINE)

LISTED_LANGUAGES = {".go": "go", ".java": "java", ".txt": "text", "": "text"}


def on_config(config):
    config.nav = [{"Home": [{"Overview": "README.md"}, {"Contents": site_path(INDEX)}]}]
    for line in INDEX.read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            tab = section = []
            config.nav.append({line.removeprefix("## "): tab})
        elif line.startswith("### "):
            section = []
            tab.append({line.removeprefix("### "): section})
        elif entry := INDEX_ENTRY.match(line):
            section.append({entry["title"]: site_path(resolve(INDEX, entry["path"]))})


def on_files(files, config):
    pending = [ROOT / "README.md"]
    while pending:
        path = pending.pop()
        name = site_path(path)
        if files.get_file_from_path(name) or not path.exists():  # MkDocs reports the broken link
            continue
        if is_public_package(path):
            content = api_reference(path)
        elif needs_listing(path):
            content = listing(path)
        elif path.suffix == ".md":
            content, targets = rewrite_links(path)
            pending.extend(targets)
        else:
            content = path.read_bytes()
        files.append(File.generated(config, name, content=content))


def resolve(page, link):
    """Returns the file or directory that a link points to. A directory's README stands for the directory."""
    target = (page.parent / link).resolve()
    readme = target / "README.md"
    return readme if readme.exists() else target


def needs_listing(path):
    return path.is_dir() or path.suffix in LISTED_LANGUAGES


def site_path(path):
    name = path.relative_to(ROOT).as_posix().removeprefix(".")  # MkDocs would skip .ci
    return name + ".md" if needs_listing(path) else name


def rewrite_links(page):
    """Returns a page's Markdown with its links pointing into the site, and the paths that it links to."""
    targets = []

    def rewrite(match):
        if not match["path"]:
            return match[0]
        target = resolve(page, match["path"])
        targets.append(target)
        return "](" + os.path.relpath(site_path(target), Path(site_path(page)).parent)

    return CODE_OR_LINK.sub(rewrite, page.read_text(encoding="utf-8")), targets


def is_public_package(path):
    name = path.relative_to(ROOT).as_posix().replace("/", "-")
    return path.is_dir() and (ROOT / f"docs/api/{name}.txt").exists()


def api_reference(path):
    """Returns a package's documentation, with a heading for each function and type, so that the search finds them."""
    package = path.relative_to(ROOT)
    text = subprocess.run(["go", "doc", "-all", f"./{package}"], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    text = re.sub(r"^(CONSTANTS|VARIABLES|FUNCTIONS|TYPES)\n\n", "", text, flags=re.MULTILINE)
    page = f"# Package {package}\n"
    start = 0
    for declaration in DECLARATION.finditer(text):
        title = ".".join(filter(None, [path.name, declaration["receiver"], declaration["name"]]))
        page += fenced("text", text[start : declaration.start()]) + f"\n## {title}\n"
        start = declaration.start()
    return page + fenced("text", text[start:])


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
    return fenced(LISTED_LANGUAGES[path.suffix], path.read_text(encoding="utf-8"))


def fenced(language, text):
    return f"\n````{language}\n{text.rstrip()}\n````\n"
