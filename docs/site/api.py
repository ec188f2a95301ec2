"""Turns the documentation that pkgsite renders for a Go package into a page of the site.

pkgsite is the program behind pkg.go.dev. It formats the comments, links the identifiers, and makes a complete program of
each example. We keep its HTML, but write the headings and examples as Markdown, so that the site's search, table of
contents and copy buttons work for them.
"""

import contextlib
import os
import re
import shlex
import socket
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from bs4 import BeautifulSoup

ROOT = Path(__file__).resolve().parents[2]
MODULE = "github.com/leatlog/leat"
START_TIMEOUT_SECONDS = 600

# The site has its own table of contents and permalinks. pkgsite's buttons and source links need its server.
UNWANTED = """
    .Documentation-index, .Documentation-overviewHeader, .Documentation-typesHeader, [role=navigation],
    .Documentation-exampleButtonsContainer, .Documentation-declarationLink, .Documentation-exampleOutputLabel,
    h3 > a, .Documentation-idLink, summary > a
"""

OWN_PACKAGE = re.compile(rf"/{re.escape(MODULE)}(?:@[^/]+)?/(?P<package>.+)")
# Callers never write this parameter. See topology/on_use.go.
DUMMY_TYPE_PARAMETER = re.compile(r"\[_ (?:<[^>]*>)*onUse(?:<[^>]*>)*\]")
DOCUMENT = re.compile(r"\bdocs/[\w/-]+\.md(?:#[\w-]+)?")


def is_public_package(path):
    name = path.relative_to(ROOT).as_posix().replace("/", "-")
    return path.is_dir() and (ROOT / f"docs/api/{name}.txt").exists()


@contextlib.contextmanager
def pkgsite():
    """Runs pkgsite for this module, and yields its URL."""
    program = subprocess.check_output(["go", "tool", "-C", ".ci/tools", "-n", "pkgsite"], cwd=ROOT, text=True).strip()
    host = "127.0.0.1"
    with reserved_port() as port, tempfile.TemporaryFile("w+") as log:
        server = subprocess.Popen([program, "-list=false", f"-http={host}:{port}", "."], cwd=ROOT, stderr=log)
        try:
            await_listener(server, (host, port))
            yield f"http://{host}:{port}"
        except Exception as error:
            log.seek(0)
            error.add_note(f"pkgsite's log:\n{log.read()}")
            raise
        finally:
            server.kill()
            server.wait()


@contextlib.contextmanager
def reserved_port():
    """Yields a port that the system won't hand out to anyone else, but on which a server can still listen.

    pkgsite loads the packages for several seconds before it listens, and tests that run at the same time open many ports.
    """
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("", 0))
        yield reservation.getsockname()[1]


def await_listener(server, address):
    deadline = time.monotonic() + START_TIMEOUT_SECONDS
    while server.poll() is None and time.monotonic() < deadline:
        try:
            socket.create_connection(address).close()
            return
        except ConnectionRefusedError:
            time.sleep(0.1)
    raise RuntimeError("pkgsite didn't start")


def reference(server, path):
    """Returns the page for the package in path. Its links are relative to the package's parent directory."""
    package = path.relative_to(ROOT).as_posix()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{server}/{MODULE}/{package}") as response:
        content = BeautifulSoup(response, "html.parser").select_one(".Documentation-content")
    if content is None:
        raise RuntimeError(f"pkgsite has no documentation for {package}")
    remove_unwanted(content)
    redirect_links(content, path)
    link_documents(content, path)
    title = [f"# Package {package}", fenced("go", f'import "{MODULE}/{package}"')]
    return "\n\n".join([*title, *blocks(content, package)]) + "\n"


def remove_unwanted(content):
    for element in content.select(UNWANTED):
        element.extract()
    for notice in content.select(".Documentation-empty"):
        notice.parent.find_previous_sibling("h3").extract()
        notice.parent.extract()


def redirect_links(content, path):
    """Points links to public packages at the site, and links to other modules at pkg.go.dev. The rest become text."""
    for link in content.select("a[href^='/']"):
        target, separator, anchor = link["href"].partition("#")
        own = OWN_PACKAGE.fullmatch(target)
        if own and is_public_package(ROOT / own["package"]):
            link["href"] = os.path.relpath(ROOT / own["package"], path.parent) + separator + anchor
        elif own or target == "/builtin" or target.startswith("/files/"):
            link.unwrap()
        else:
            link["href"] = "https://pkg.go.dev" + link["href"]


def link_documents(content, path):
    """Makes a link of each page that a comment names, as in "See docs/guides/joins.md"."""
    to_root = os.path.relpath(ROOT, path.parent)
    for paragraph in content.find_all("p"):
        linked, count = DOCUMENT.subn(rf'<a href="{to_root}/\g<0>">\g<0></a>', str(paragraph))
        if count:
            paragraph.replace_with(BeautifulSoup(linked, "html.parser"))


def blocks(parent, package):
    """Yields the Markdown for an element's children."""
    for element in parent.find_all(recursive=False):
        if "Documentation-declaration" in element.get("class", []):
            # Markdown would expand the tabs, and count the tags as columns.
            declaration = DUMMY_TYPE_PARAMETER.sub("", str(element.pre))
            yield f'<div class="declaration">{declaration}</div>'.replace("\t", "&#9;")
        elif element.name in ("div", "section"):
            yield from blocks(element, package)
        elif element.name in ("h3", "h4"):
            yield heading(element)
        elif element.name == "details" and "Documentation-exampleDetails" in element["class"]:
            yield from example(element, package)
        elif element.name == "details":  # a deprecated declaration
            yield heading(element.summary.h4)
            yield from blocks(element.div, package)
        elif element.name == "pre":
            yield fenced("text", element.get_text())
        else:
            yield str(element)


def heading(element):
    anchor = element["id"]
    kind = element.get("data-kind")
    if kind == "type":
        return f"## type {anchor} {{#{anchor}}}"
    if kind:
        return f"### {anchor} {{#{anchor}}}"
    in_declaration = element.name == "h4" and not element.find_parent(class_="Documentation-overview")
    level = "####" if in_declaration else "##"
    return f"{level} {element.get_text().strip()} {{#{anchor}}}"


def example(element, package):
    yield f'<details id="{element["id"]}" markdown="1"><summary>{element.summary.get_text().strip()}</summary>'
    yield from map(str, element.select(".Documentation-exampleDetailsBody > p"))
    yield fenced("go", element.select_one(".Documentation-exampleCode").get_text())
    output = element.select_one(".Documentation-exampleOutput")
    if output and output.get_text().strip():  # "go test" only compiles an example without output
        yield "Output:"
        yield fenced("text", output.get_text())
        yield f"To run it in a clone, and check its output: `{run_command(element['id'], package)}`"
    yield "</details>"


def run_command(anchor, package):
    name = function_name(anchor)
    tests = (ROOT / package).glob("*_test.go")
    if not any(f"func {name}()" in test.read_text(encoding="utf-8") for test in tests):  # the command would pass silently
        raise RuntimeError(f"package {package} has no function {name}")
    return shlex.join(["go", "test", f"./{package}", "-v", "-run", f"^{name}$"])


def function_name(anchor):
    """Returns the name of an example's function: ExampleStream_Join_late for the anchor example-Stream.Join-Late."""
    _, subject, *suffix = anchor.split("-", 2)
    name = "Example" if subject == "package" else "Example" + subject.replace(".", "_")
    return "_".join([name, *(word[0].lower() + word[1:] for word in suffix)])


def fenced(language, text):
    code = text.strip("\n")
    return f"\n````{language}\n{code}\n````\n"
