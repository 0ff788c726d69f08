"""A table by the paths of a sandbox, which finds those that a call has read or listed."""

import fnmatch
import posixpath
from collections.abc import Iterable, Iterator
from typing import Generic, TypeVar

from ._file_changes import LIBRARY_FOLDER

T = TypeVar("T")


class PathTable(Generic[T]):
    def __init__(self) -> None:
        self.values: dict[str, T] = {}
        self._names_by_folder: dict[str, set[str]] = {}

    def put(self, path: str, value: T) -> None:
        self.values[path] = value
        folder, name = posixpath.split(path)
        self._names_by_folder.setdefault(folder, set()).add(name)

    def used(self, paths: Iterable[str], patterns: Iterable[str]) -> Iterator[str]:
        """Only the last step of a pattern has wildcards. A call can do without the files of libraries."""
        found = [path for path in paths if path in self.values]
        for folder, names in map(posixpath.split, patterns):
            matches = fnmatch.filter(self._names_by_folder.get(folder, ()), names)
            found += sorted(posixpath.join(folder, name) for name in matches)
        return (path for path in found if not LIBRARY_FOLDER.search(path))
