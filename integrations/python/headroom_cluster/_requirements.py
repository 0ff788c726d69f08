"""Decides whether a worker may run with the packages of its node or image, when the project's cannot be installed."""

import importlib.metadata
import re
from collections.abc import Iterator
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement

from ._text_files import read_text

INCLUDE = re.compile(r"(?:-r|--requirement)[=\s]*(\S+)")
# They only say where packages come from.
INDEX_OPTION = re.compile(r"-[if]|--(?:index-url|extra-index-url|no-index|find-links|trusted-host)\b")
COMMENT_OR_HASH = re.compile(r"(?:^|\s)(?:#|--hash\b).*")


def unmet_requirements(file: Path) -> list[str]:
    """A sentence for each requirement that this Python is not known to satisfy."""
    if file.name == "uv.lock" or file.suffix == ".toml":
        return [f"{file} needs an environment of its own"]
    try:
        return [problem for line in _lines(file, set()) if (problem := _problem_of(line))]
    except (OSError, UnicodeError) as error:
        return [f"{file} cannot be read: {error}"]


def _lines(file: Path, seen: set[Path]) -> Iterator[str]:
    if file.resolve() in seen:
        return
    seen.add(file.resolve())
    text = re.sub(r"\\\r?\n", " ", read_text(file))
    for whole_line in text.splitlines():
        line = COMMENT_OR_HASH.sub("", whole_line).strip()
        if included := INCLUDE.fullmatch(line):
            yield from _lines(file.parent / included[1], seen)
        elif line and not INDEX_OPTION.match(line):
            yield line


def _problem_of(line: str) -> str | None:
    try:
        requirement = Requirement(line)
    except InvalidRequirement:
        return f"{line} has to be installed"
    if requirement.marker and not requirement.marker.evaluate():
        return None
    if requirement.url or requirement.extras:
        return f"{line} has to be installed"
    try:
        version = importlib.metadata.version(requirement.name)
    except importlib.metadata.PackageNotFoundError:
        return f"{requirement.name} is not installed"
    if requirement.specifier.contains(version, prereleases=True):
        return None
    return f"{requirement.name} has version {version}, not {requirement.specifier}"
