"""Everyday mistakes in a configuration. They follow from the form of a value, and know nothing of the checks."""

import base64
import copy
import re
from collections.abc import Iterator
from typing import Any

Path = tuple[str | int, ...]

DELETED = object()

REGEXES = ["*.png", "/(a|b", r"/(\w+)/\1", "/(?!admin).*", "/[a-zA-Z0-9_-]{1,32}", "/[0-9a-f]{32}", r"/\d++", r"/a\Z", "/[z-a]"]


def places(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Each value below this one, with its path."""
    children: list[tuple[str | int, Any]] = []
    if isinstance(value, dict):
        children = list(value.items())
    elif isinstance(value, list):
        children = list(enumerate(value))
    for key, child in children:
        yield (*path, key), child
        yield from places(child, (*path, key))


def replaced(root: Any, path: Path, value: Any) -> Any:
    """A copy of `root` with another value at the path."""
    parent = result = copy.deepcopy(root)
    for key in path[:-1]:
        parent = parent[key]
    if value is DELETED:
        del parent[path[-1]]
    else:
        parent[path[-1]] = value
    return result


def of_text(key: str | int, text: str, pems: list[str]) -> Iterator[tuple[str, Any]]:
    if text.startswith("-----"):
        yield from (("other PEM", other) for other in pems if other != text)
        yield "PEM in one line", text.replace("\n", " ")
        yield "PEM cut", text[: len(text) // 2]
        yield "PEM indented", "  " + text.replace("\n", "\n  ")
        yield "PEM encoded again", base64.b64encode(text.encode()).decode()
    elif re.fullmatch(r"[\d.]+s", text):
        yield from (("duration", other) for other in ["0s", "-1s", "0.01s", "0.0001s", "99999999999s"])
    elif re.fullmatch(r"\d+(\.\d+){3}", text):
        yield from (("address", other) for other in [text + "/8", text + ":80", text[:-2], "localhost", "::1"])
    elif key == "regex":
        yield from (("regex", other) for other in REGEXES)
    else:
        middle = len(text) // 2
        yield "typing error", text[:middle] + text[middle + 1 :]
        yield "empty", ""
        if key != "@type":
            yield "other case", text.lower() if text != text.lower() else text.upper()
            yield "percent sign", text + "%"
            yield "first character lost", text[1:]
            yield "last character lost", text[:-1]
        if key == "inline_string":
            yield "long text", text * 400


def of_value(path: Path, value: Any, others: list[tuple[Path, Any]]) -> Iterator[tuple[str, Any]]:
    yield "left out", DELETED
    if isinstance(value, bool):
        yield "negated", not value
    elif isinstance(value, int):
        yield from (("number", other) for other in [0, value * 10, value * 1000])
    elif isinstance(value, str):
        pems = sorted({other for _, other in others if isinstance(other, str) and other.startswith("-----")})
        yield from of_text(path[-1], value, pems)
    elif isinstance(value, list):
        yield "duplicated", [value[0], *value]
        if len(value) > 1:
            yield "reversed", value[::-1]
    elif "@type" in value:
        # A snippet from the documentation of a similar extension, or from another place of the file.
        configs = [other for _, other in others if isinstance(other, dict) and "@type" in other and len(str(other)) < 2500]
        start = configs.index(value) if value in configs else 0
        yield from (("pasted", configs[(start + step) % len(configs)]) for step in (1, 3, 7))


def all_of(root: Any) -> Iterator[tuple[str, Path, Any]]:
    """The kind, the path and the new value of each mistake."""
    everything = [(path, value) for path, value in places(root) if len(path) > 2]
    for path, value in everything:
        yield from ((kind, path, new) for kind, new in of_value(path, value, everything) if new != value)
