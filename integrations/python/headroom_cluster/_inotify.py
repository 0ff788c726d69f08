"""Asks Linux which paths have changed, so that a call that writes nothing costs no search of the project."""

import enum
import os
import struct
import weakref
from collections.abc import Iterable
from contextlib import suppress

from ._libc import call_libc

# From inotify(7).
IN_ACCESS = 0x1
IN_MODIFY = 0x2
IN_CLOSE_NOWRITE = 0x10
# IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE and IN_DELETE.
NAME_CHANGES = 0x40 | 0x80 | 0x100 | 0x200
IN_ISDIR = 0x40000000
IN_Q_OVERFLOW = 0x4000
IN_IGNORED = 0x8000
IN_EXCL_UNLINK = 0x4000000
IN_NONBLOCK = 0o4000
IN_CLOEXEC = 0o2000000
EVENT = struct.Struct("iIII")
READ_BYTES = 64 << 10


class Watched(enum.IntEnum):
    # IN_ATTRIB and IN_CLOSE_WRITE are the others.
    CHANGES = IN_MODIFY | NAME_CHANGES | 0x4 | 0x8
    # IN_ACCESS, IN_CLOSE_NOWRITE and IN_OPEN.
    OPENS = 0x1 | 0x10 | 0x20
    # Of the watched folders themselves.
    LISTINGS = IN_ACCESS


class FolderWatch:
    """Paths are relative to `root`."""

    def __init__(self, root: str, watched: Watched = Watched.CHANGES) -> None:
        self._root = root
        self._watched = watched
        self._folders: dict[int, str] = {}
        self._paths: dict[str, bool] = {}
        self._has_overflowed = False
        # It is negative on other systems, and once the user's inotify instances or watches are used up.
        self._descriptor = call_libc("inotify_init1", IN_NONBLOCK | IN_CLOEXEC)
        if self._descriptor >= 0:
            self._close = weakref.finalize(self, os.close, self._descriptor)
            self._close.atexit = False

    def add(self, folder: str) -> None:
        if self._descriptor < 0:
            return
        path = os.fsencode(os.path.join(self._root, folder))
        watch = call_libc("inotify_add_watch", self._descriptor, path, self._watched | IN_EXCL_UNLINK)
        if watch < 0:
            self._close()
            self._descriptor = -1
        self._folders[watch] = folder

    def take_changed(self) -> dict[str, bool] | None:
        """Each path with whether its file was written or read, or its folder made or removed.

        `None`: anything may have changed.
        """
        self._read_events()
        paths = None if self._descriptor < 0 or self._has_overflowed else self._paths
        self._paths = {}
        self._has_overflowed = False
        return paths

    def has_events(self) -> bool:
        self._read_events()
        return bool(self._paths) or self._has_overflowed or self._descriptor < 0

    def forget(self, paths: Iterable[str]) -> None:
        """Drops what has happened to these so far."""
        self._read_events()
        for path in paths:
            self._paths.pop(path, None)

    def _read_events(self) -> None:
        with suppress(BlockingIOError):
            while self._descriptor >= 0 and (events := os.read(self._descriptor, READ_BYTES)):
                offset = 0
                while offset < len(events):
                    watch, mask, _, length = EVENT.unpack_from(events, offset)
                    offset += EVENT.size + length
                    self._note(watch, mask, os.fsdecode(events[offset - length : offset].rstrip(b"\0")))

    def _note(self, watch: int, mask: int, name: str) -> None:
        self._has_overflowed |= bool(mask & IN_Q_OVERFLOW)
        if mask & IN_IGNORED:
            self._folders.pop(watch, None)
        elif self._watched == Watched.LISTINGS:
            if not name and watch in self._folders:
                self._paths[self._folders[watch]] = True
        elif name and watch in self._folders:
            path = os.path.join(self._folders[watch], name)
            of_content = NAME_CHANGES if mask & IN_ISDIR else IN_MODIFY | IN_ACCESS | IN_CLOSE_NOWRITE
            self._paths[path] = self._paths.get(path, False) or bool(mask & of_content)
