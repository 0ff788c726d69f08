"""Repeats in the caller's folder what a call has done to the files of its worker.

Where the caller has another version of a file than the call has built on, that file stays and the call fails.
"""

import errno
import os
import re
import stat
import tempfile
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from ._errors import HeadroomError
from ._file_changes import COPY_BYTES, SENT_VERSION, Access, Action, Change, Manifest, Stamp, copy_content, stamp_of

# An older one counts as edited.
MAX_REMEMBERED_FILES = 200_000
MAX_NAMED_FILES = 5
# PyTorch Lightning takes the first number that is free, and a worker sees only the numbers of its own calls.
NUMBERED_FOLDER = re.compile(r"((?:.*/)?lightning_logs/version_)(\d+)")


@dataclass(frozen=True)
class _Delivered:
    stamp: Stamp
    version: str


# Several executors may write to one folder. The lock also guards the files.
_delivered: dict[Path, _Delivered] = {}
_lock = threading.Lock()


class _Conflict(Exception):
    """Its text continues a sentence that begins with the file's name."""


@dataclass(frozen=True)
class Destination:
    root: Path
    """What the workers have as their sandbox."""
    start_folder: Path
    sent: Mapping[Path, Stamp] | None
    """The files that the workers have got, by their paths below `root`. `None`: another process has sent them."""

    def receive(self, result: IO[bytes], submitted_ns: int) -> HeadroomError | None:
        """Leaves `result` at the call's values."""
        manifest = Manifest.read(result)
        if manifest is None:
            return None
        problems = [manifest.problem] if manifest.problem else []
        kept: Path | None = None
        with _lock:
            for change in self._renumbered(manifest.changes):
                offset = result.tell()
                try:
                    self._apply(change, result, submitted_ns)
                except OSError as error:
                    problems.append(f"the call's {change.path} cannot be written here: {error}")
                except _Conflict as conflict:
                    problems.append(f"{change.path} {conflict}")
                    with suppress(OSError):
                        result.seek(offset)
                        kept = self._keep(change, result, kept)
                result.seek(offset + change.size_bytes)
        if len(problems) > MAX_NAMED_FILES:
            problems[MAX_NAMED_FILES:] = [f"{len(problems) - MAX_NAMED_FILES} more files have not arrived"]
        if kept:
            problems.append(f"what the call has written instead is in {kept}")
        return HeadroomError("\n".join(problems)) if problems else None

    def _renumbered(self, changes: list[Change]) -> list[Change]:
        taken = {change.path for change in changes}
        for change in list(changes):
            found = NUMBERED_FOLDER.fullmatch(change.path) if change.action == Action.MAKE_FOLDER else None
            if not found or not os.path.lexists(self.start_folder / change.path):
                continue
            number = int(found[2])
            while (free := f"{found[1]}{number}") in taken or os.path.lexists(self.start_folder / free):
                number += 1
            taken.add(free)
            changes = [
                replace(it, path=free + it.path.removeprefix(change.path))
                if f"{it.path}/".startswith(f"{change.path}/")
                else it
                for it in changes
            ]
        return changes

    def _apply(self, change: Change, content: IO[bytes], submitted_ns: int) -> None:
        path = self._path_of(change)
        if change.action == Action.MAKE_FOLDER:
            path.mkdir(parents=True, exist_ok=True)
        elif change.action == Action.REMOVE_FOLDER:
            _remove_if_empty(path)
        elif self._is_due(change, path, content, submitted_ns):
            _delivered.pop(path, None)
            if change.action == Action.REMOVE:
                path.unlink()
                return
            _write(change, content, path)
            _delivered[path] = _Delivered(stamp_of(path.lstat()), change.new_version)
            if len(_delivered) > MAX_REMEMBERED_FILES:
                del _delivered[next(iter(_delivered))]

    def _path_of(self, change: Change) -> Path:
        named = Path(os.path.normpath(self.start_folder / change.path))
        path = Path(os.path.realpath(named.parent), named.name)
        # As the call would have done here, it writes through a link that its worker has not got.
        if change.action in (Action.WRITE, Action.MAKE_FOLDER):
            path = Path(os.path.realpath(path))
        if not path.is_relative_to(self.root):
            raise _Conflict(f"leads to {path}, outside of {self.root}; let the call write to a path inside that folder")
        return path

    def _is_due(self, change: Change, path: Path, content: IO[bytes], submitted_ns: int) -> bool:
        """False: the file is already as the call would have left it."""
        try:
            status = path.lstat()
        except FileNotFoundError:
            if change.action == Action.REMOVE:
                return False
            if change.old_version is None or change.access == Access.REPLACED or self.sent is None:
                return True
            raise _Conflict(
                "was changed by the call, but is not here any more, or was sent under another name; "
                "let the call write a new file"
            ) from None
        version = self._version_of(path, status)
        if version is not None and version == change.old_version:
            return True
        is_edited = version is None and _changed_ns(status) > submitted_ns
        if change.access == Access.REPLACED and not is_edited:
            return True
        # Such as a marker, or an entry of a cache that two workers have filled.
        is_new = change.old_version is None and (change.access == Access.REWRITTEN or not change.size_bytes)
        may_be_equal = is_new or change.access == Access.REPLACED or self.sent is None
        if may_be_equal and change.action == Action.WRITE and _has_content(path, status, change, content):
            return False
        raise _Conflict(self._explain(change, version, is_edited=is_edited))

    def _version_of(self, path: Path, status: os.stat_result) -> str | None:
        if self.sent and self.sent.get(path.relative_to(self.root)) == stamp_of(status):
            return SENT_VERSION
        delivered = _delivered.get(path)
        return delivered.version if delivered and delivered.stamp == stamp_of(status) else None

    def _explain(self, change: Change, version: str | None, *, is_edited: bool) -> str:
        if self.sent is None:
            return "is here already, with other content than the call has left; attach from an empty folder"
        if version not in (None, SENT_VERSION):
            return (
                "was changed by two calls, whose changes cannot be combined; "
                "give each call a file of its own, or return the data"
            )
        if is_edited:
            return "was edited here while the call ran, and stays as it is; submit the call again with a new executor"
        if change.old_version is None:
            return (
                "was not sent to the worker, and the call would perhaps have added to it; "
                "remove it first, or send it with Options(upload=['PATH:PATH'])"
            )
        return "is another version here than the call has changed; submit the call again with a new executor"

    def _keep(self, change: Change, content: IO[bytes], folder: Path | None) -> Path | None:
        """Returns the folder that has the call's versions."""
        if change.action != Action.WRITE:
            return folder
        folder = folder or Path(tempfile.mkdtemp(prefix=".headroom-conflict-", dir=self.start_folder))
        steps = [step for step in Path(change.path).parts if step not in ("..", Path(change.path).anchor)]
        _write(change, content, folder.joinpath(*steps))
        return folder


def _changed_ns(status: os.stat_result) -> int:
    # On Windows, `st_ctime` is the time of creation.
    return status.st_mtime_ns if os.name == "nt" else status.st_ctime_ns


def _has_content(path: Path, status: os.stat_result, change: Change, content: IO[bytes]) -> bool:
    if not stat.S_ISREG(status.st_mode) or status.st_size != change.size_bytes:
        return False
    with path.open("rb") as file:
        return all(data == content.read(len(data)) for data in iter(lambda: file.read(COPY_BYTES), b""))


def _write(change: Change, content: IO[bytes], path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if change.action == Action.LINK:
        path.unlink(missing_ok=True)
        path.symlink_to(change.link_target)
    elif path.exists():
        # In place, because the caller may have the file open or mapped.
        with path.open("r+b") as file:
            copy_content(change, content, file)
            file.truncate()
        if change.old_version is not None and change.new_mode is not None:
            path.chmod(change.new_mode & 0o777)
    else:
        mode = 0o666 if change.new_mode is None else change.new_mode & 0o777
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as new_file:
            copy_content(change, content, new_file)


def _remove_if_empty(folder: Path) -> None:
    """It may have files of other workers, or ones that were not sent."""
    try:
        folder.rmdir()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTEMPTY):
            raise
