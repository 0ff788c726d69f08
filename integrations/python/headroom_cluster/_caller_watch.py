"""Finds what has changed in the caller's folder since its last submission."""

import os
import posixpath
from contextlib import suppress
from pathlib import Path

from ._inotify import FolderWatch


class CallerWatch:
    """Paths are relative to `root`, whose own is empty."""

    def __init__(self, root: Path) -> None:
        self.folders: set[str] = set()
        self._root = root
        self._watch: FolderWatch | None = None

    def add(self, folder: str) -> None:
        """Also the folders above it, whose moves would change it."""
        while folder not in self.folders:
            self.folders.add(folder)
            self._renew(folder)
            folder = posixpath.dirname(folder)

    def take_changed(self) -> list[str] | None:
        """`None`: anything may have changed."""
        paths = self._watch.take_changed() if self._watch else {}
        if paths is not None and not any(is_replaced for path, is_replaced in paths.items() if path in self.folders):
            return list(paths)
        for folder in self.folders:
            self._renew(folder)
        return None

    def entries(self, folder: str) -> list[str]:
        with suppress(OSError):
            return [posixpath.join(folder, name) for name in os.listdir(self._root / folder)]
        return []

    def all_entries(self) -> list[str]:
        return [it for folder in self.folders for it in self.entries(folder)]

    def _renew(self, folder: str) -> None:
        self._watch = self._watch or FolderWatch(str(self._root))
        if (self._root / folder).is_dir():
            self._watch.add(folder)
