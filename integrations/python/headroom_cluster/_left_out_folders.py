"""Empty folders that stand in a worker's sandbox for those of its caller whose files were not sent.

Any program can write there. The kernel reports when one lists such a folder, which `rm -r` does too.
"""

import os
import posixpath
from pathlib import PurePosixPath

from ._file_changes import LIBRARY_FOLDER, Access, Accesses, Searches
from ._inotify import FolderWatch, Watched

# Such a folder has this modification time until something is made in it.
UNTOUCHED_TIME_NS = 0


class LeftOutFolders:
    def __init__(self) -> None:
        self._paths: set[str] = set()
        self._watch: FolderWatch | None = None

    def add(self, path: str) -> None:
        """Tools do without their hidden folders, and those libraries without their earlier runs."""
        if "/." in f"/{path}" or LIBRARY_FOLDER.search(path):
            return
        if not os.path.isdir(path):
            os.makedirs(path)
            os.utime(path, ns=(UNTOUCHED_TIME_NS, UNTOUCHED_TIME_NS))
        self._paths.add(path)
        self._watch = self._watch or FolderWatch(".", Watched.LISTINGS)
        self._watch.add(path)

    def discard(self, path: str) -> None:
        self._paths.discard(path)

    def begin_call(self) -> None:
        if self._watch:
            self._watch.take_changed()

    def take_searches(self, accesses: Accesses) -> Searches:
        """It has to come before the worker lists any folder itself."""
        removed = accesses.paths(Access.REMOVED)
        if not (self._watch and self._paths):
            return Searches(removed)
        patterns = [it for it in accesses.paths(Access.LISTED) if self._is_inside(it)]
        listed = self._watch.take_changed()
        if listed is None:
            listed = dict.fromkeys(self._paths if accesses.has_started_program else (), True)
        # The call may have made the folder anew.
        for path in filter(os.path.isdir, listed):
            self._watch.add(path)
        # The patterns tell what Python code has looked for there.
        explained = set(map(posixpath.dirname, patterns))
        return Searches([*removed, *self._paths.intersection(listed).difference(explained)], patterns)

    def _is_inside(self, path: str) -> bool:
        return any(folder.as_posix() in self._paths for folder in PurePosixPath(path).parents)
