"""Asks Linux which paths have changed, so that a call that writes nothing costs no search of the project."""

import os
import struct
from contextlib import suppress

from ._libc import call_libc

# From inotify(7): IN_MODIFY, IN_ATTRIB, IN_CLOSE_WRITE, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE and IN_DELETE.
CHANGES = 0x2 | 0x4 | 0x8 | 0x40 | 0x80 | 0x100 | 0x200
IN_MODIFY = 0x2
IN_Q_OVERFLOW = 0x4000
IN_IGNORED = 0x8000
IN_EXCL_UNLINK = 0x4000000
IN_NONBLOCK = 0o4000
EVENT = struct.Struct("iIII")
READ_BYTES = 64 << 10


class FolderWatch:
    """Paths are relative to `root`."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._folders: dict[int, str] = {}
        # It is negative once the user's inotify instances or watches are used up.
        self._descriptor = call_libc("inotify_init1", IN_NONBLOCK)

    def add(self, folder: str) -> None:
        if self._descriptor < 0:
            return
        path = os.fsencode(os.path.join(self._root, folder))
        watch = call_libc("inotify_add_watch", self._descriptor, path, CHANGES | IN_EXCL_UNLINK)
        if watch < 0:
            os.close(self._descriptor)
            self._descriptor = -1
        self._folders[watch] = folder

    def take_changed(self) -> dict[str, bool] | None:
        """Each path with whether its file was written. `None`: anything may have changed."""
        if self._descriptor < 0:
            return None
        paths: dict[str, bool] = {}
        has_overflowed = False
        with suppress(BlockingIOError):
            while events := os.read(self._descriptor, READ_BYTES):
                offset = 0
                while offset < len(events):
                    watch, mask, _, length = EVENT.unpack_from(events, offset)
                    offset += EVENT.size + length
                    name = os.fsdecode(events[offset - length : offset].rstrip(b"\0"))
                    has_overflowed |= bool(mask & IN_Q_OVERFLOW)
                    if mask & IN_IGNORED:
                        self._folders.pop(watch, None)
                    elif name and watch in self._folders:
                        path = os.path.join(self._folders[watch], name)
                        paths[path] = paths.get(path, False) or bool(mask & IN_MODIFY)
        return None if has_overflowed else paths
