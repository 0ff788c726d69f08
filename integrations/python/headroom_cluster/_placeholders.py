"""Sparse files that stand in a worker's sandbox for those that its caller withholds.

Listings, sizes and times are right with them. The kernel reports whatever opens one, also compiled code and programs.
"""

import os
import posixpath
import sys
from pathlib import Path

from ._file_changes import Access, Action, Change
from ._inotify import FolderWatch, Watched


class Placeholders:
    def __init__(self) -> None:
        self._inodes: dict[str, int] = {}
        self._watch: FolderWatch | None = None
        # Those that the current call has opened, with whether it may have read them.
        self._opened: dict[str, bool] = {}

    def __contains__(self, path: str) -> bool:
        return path in self._inodes

    def make(self, change: Change) -> None:
        path = Path(change.path)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("xb") as file:
            file.truncate(change.withheld_bytes)
        path.chmod((change.new_mode or 0) & 0o777)
        if change.modified_ns is not None:
            os.utime(path, ns=(change.modified_ns, change.modified_ns))
        self._inodes[change.path] = path.lstat().st_ino
        self._watch = self._watch or FolderWatch(".", Watched.OPENS)
        self._watch.add(posixpath.dirname(change.path))

    def forget(self, path: str) -> None:
        self._inodes.pop(path, None)

    def begin_call(self) -> None:
        self.first_read()
        self._opened = {}

    def first_read(self) -> str | None:
        """One that the call has read so far. Without inotify, that may be any."""
        if not self._watch or not self._inodes:
            return None
        events = self._watch.take_changed()
        for path, is_read in (dict.fromkeys(self._inodes, True) if events is None else events).items():
            if path in self._inodes:
                self._opened[path] = self._opened.get(path, False) or is_read
        return next((path for path, is_read in self._opened.items() if is_read), None)

    def used_by(self, changes: list[Change]) -> str | None:
        """One that the call has needed. It may replace or remove them."""
        if not self._inodes or not (changes or self._opened):
            return None
        replaced = {it.path for it in changes if it.access == Access.REPLACED}
        written = [it.path for it in changes if it.action == Action.WRITE]
        used = [path for path in (*self._opened, *written) if path in self._inodes and path not in replaced]
        by_inode = {inode: path for path, inode in self._inodes.items()}
        for path in written:
            status = os.lstat(path)
            old_path = by_inode.get(status.st_ino)
            # The call has moved or linked it, or has changed no more than its time or mode.
            if old_path and (old_path != path or _is_sparse(status)):
                used.append(old_path)
        if not used:
            for change in changes:
                self.forget(change.path)
        return next(iter(used), None)


def _is_sparse(status: os.stat_result) -> bool:
    return sys.platform != "win32" and status.st_blocks * 512 < status.st_size
