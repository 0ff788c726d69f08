"""Tells which version of a file the caller's folder has, by the file's stamp."""

import os
import threading
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from ._file_changes import SENT_VERSION, Stamp, stamp_of

# An older one counts as edited.
MAX_REMEMBERED_FILES = 200_000
EDIT_PREFIX = "edit-"

# Several executors may write to one folder. This guards its files, and their versions.
folder_lock = threading.Lock()
_known: dict[Path, tuple[Stamp, str]] = {}


@dataclass(frozen=True)
class Versions:
    root: Path
    sent: Mapping[Path, Stamp] | None
    """The files that the workers have got, by their paths below `root`. `None`: another process has sent them."""

    def of(self, path: Path, status: os.stat_result) -> str | None:
        """`None`: no worker has seen the file as it is."""
        if self.sent and self.sent.get(path.relative_to(self.root)) == stamp_of(status):
            return SENT_VERSION
        stamp, version = _known.get(path, (None, None))
        return version if stamp == stamp_of(status) else None

    def was_sent(self, path: Path) -> bool:
        """It may have changed since."""
        return path.relative_to(self.root) in (self.sent or {})


def note_version(path: Path, status: os.stat_result, version: str) -> None:
    _known.pop(path, None)
    _known[path] = (stamp_of(status), version)
    if len(_known) > MAX_REMEMBERED_FILES:
        del _known[next(iter(_known))]


def note_edit(path: Path, status: os.stat_result) -> str:
    """Returns a version for what no call has written."""
    version = EDIT_PREFIX + uuid.uuid4().hex
    note_version(path, status, version)
    return version


def is_edit(version: str | None) -> bool:
    return version is None or version.startswith(EDIT_PREFIX)
