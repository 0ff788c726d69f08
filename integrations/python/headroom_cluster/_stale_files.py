"""Finds the calls that have used a file as it was before an earlier call on another worker changed it."""

import fnmatch
import re
import time
from dataclasses import dataclass
from pathlib import Path

# Further files go unchecked.
MAX_FILES = 200_000
# These libraries keep logs or a cache there, which are made for processes that do not know of each other.
LIBRARY_FOLDER = re.compile(r"(^|/)(catboost_info|joblib|lightning_logs)(/|$)")


@dataclass
class _ChangedFile:
    first_change_ns: int
    workers: set[str]
    """Those that have it as the caller has."""


class ChangedFiles:
    """What the calls of one executor have changed in the caller's folder."""

    def __init__(self) -> None:
        self._by_folder: dict[Path, dict[str, _ChangedFile]] = {}
        self._count = 0

    def note_change(self, path: Path, worker: str) -> None:
        if file := self._get(path):
            file.workers = {worker}
        elif self._count < MAX_FILES and not LIBRARY_FOLDER.search(path.as_posix()):
            self._by_folder.setdefault(path.parent, {})[path.name] = _ChangedFile(time.time_ns(), {worker})
            self._count += 1

    def note_equal(self, path: Path, worker: str) -> None:
        if file := self._get(path):
            file.workers.add(worker)

    def lacks(self, worker: str, path: Path, before_ns: int) -> bool:
        """Whether the worker lacks a change that was made before this time."""
        file = self._get(path)
        return file is not None and worker not in file.workers and file.first_change_ns < before_ns

    def matching(self, pattern: Path) -> list[Path]:
        """Only the last step of `pattern` has wildcards."""
        names = fnmatch.filter(self._by_folder.get(pattern.parent, {}), pattern.name)
        return [pattern.parent / name for name in names]

    def _get(self, path: Path) -> _ChangedFile | None:
        return self._by_folder.get(path.parent, {}).get(path.name)
