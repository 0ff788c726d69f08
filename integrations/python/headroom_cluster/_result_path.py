"""What one of a job's outputs means for one task."""

import itertools
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from . import _glob
from ._errors import HeadroomError

PARTIAL = ".partial"


def partial(path: Path) -> Path:
    """The name for what an unsuccessful task has left at the path of a result."""
    return path.with_name(path.name + PARTIAL)


class ResultPath:
    """`cells` are those of the task's row, by column. Wildcards in them are ordinary characters."""

    def __init__(self, output: str, cells: Mapping[str, str]) -> None:
        self.path = Path(_fill(output, cells))
        if self.path.anchor or not self.path.parts or ".." in self.path.parts:
            raise HeadroomError(f"{self.path}: name a path relative to the task's working directory, without `..`")
        self.pattern: re.Pattern[str] | None = None
        if _glob.is_glob(output):
            glob = _fill(output, {column: _glob.escape(cell) for column, cell in cells.items()})
            self.pattern = _glob.to_regex("/".join(step for step in glob.split("/") if step not in ("", ".")))
        # The part that the user has chosen, and not the node.
        self.base = self.path
        if self.pattern:
            self.base = Path(*itertools.takewhile(lambda step: not _glob.is_glob(step), self.path.parts))

    def find(self, root: Path) -> list[Path]:
        """The paths below `root` that are this result, or would be without their ending `.partial`."""
        if self.pattern is None:
            return [self.path]
        return sorted(set(self._search(root, self.base))) if (root / self.base).is_dir() else []

    def _search(self, root: Path, folder: Path) -> Iterator[Path]:
        for name in os.listdir(root / folder):
            path = folder / name
            whole = folder / (name.removesuffix(PARTIAL) or name)
            if name.startswith(".headroom-") or (root / path).is_symlink():
                continue
            if self._matches(path):
                yield path
            elif self._matches(whole):
                yield whole
            elif (root / path).is_dir():
                yield from self._search(root, path)

    def _matches(self, path: Path) -> bool:
        # As in a shell, a name such as `a[1]` also stands for itself.
        return path == self.path or bool(self.pattern and self.pattern.fullmatch(path.as_posix()))


def _fill(text: str, cells: Mapping[str, str]) -> str:
    return re.sub(r"\{([^{}]*)\}", lambda found: cells.get(found[1], found[0]), text)
