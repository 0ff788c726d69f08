"""Repeats in the caller's folder what a call has done to the files of its worker.

If the caller has another version of a file than the call has used, the folder stays as it is and the call fails.
"""

import errno
import fnmatch
import os
import posixpath
import re
import shutil
import stat
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import IO

from ._errors import HeadroomError, warn
from ._file_changes import (
    COPY_BYTES,
    LIBRARY_FOLDER,
    SENT_VERSION,
    Access,
    Action,
    Change,
    Manifest,
    Stamp,
    set_folder_times,
    write_file,
)
from ._file_versions import Versions, folder_lock, is_edit, note_version
from ._folder import is_reported
from ._own_files import make_own_folder
from ._shared_files import SharedFiles

MAX_NAMED_FILES = 5
# PyTorch Lightning takes the first number that is free, and a worker sees only the numbers of its own calls.
NUMBERED_FOLDER = re.compile(r"((?:.*/)?lightning_logs/version_)(\d+)")


class FilesLacked(HeadroomError):
    """A call has run without a file of an earlier one. Nothing of it has arrived, and it can run again."""


class _Conflict(Exception):
    """Its text continues a sentence that begins with the file's name."""


class Destination:
    """`root`: what the workers have as their sandbox. `sent` is as in `Versions`."""

    def __init__(self, root: Path, start_folder: Path, sent: Mapping[Path, Stamp] | None) -> None:
        self.root = root
        self.start_folder = start_folder
        self._start_in_sandbox = start_folder.relative_to(root).as_posix()
        self._versions = Versions(root, sent)
        self._is_attached = sent is None
        self._earlier_folder: Path | None = None
        self.shared = SharedFiles(self._versions)
        # The sole worker has changed files, which its successor would need for the calls that are queued.
        self.has_files_for_queued_calls = False

    def receive(self, result: IO[bytes], submitted_ns: int, *, is_early: bool = False) -> HeadroomError | None:
        """Leaves `result` at the call's values. Raises `FilesLacked`. `is_early`: an earlier call has to run again."""
        manifest = Manifest.read(result)
        if manifest is None:
            return None
        kept: Path | None = None
        with folder_lock:
            self._check_lacked_files(manifest, is_early=is_early)
            changes = self._renumbered(manifest.changes)
            contents_offset = result.tell()
            problems = [manifest.problem] if manifest.problem else []
            problems += self._unsent_files(manifest)
            problems += self._open_databases(changes)
            removed: set[Path] = set()
            for change in _with_content(changes, result, contents_offset):
                named = self._named(change.path)
                # A change before it clears its way.
                if removed.isdisjoint((named, *named.parents)):
                    with suppress(OSError):
                        problems += self._conflicts(change, result, manifest.worker, submitted_ns)
                if change.action == Action.REMOVE:
                    removed.add(named)
            has_conflicts = bool(problems)
            applied = []
            for change in _with_content(changes, result, contents_offset):
                try:
                    if has_conflicts:
                        kept = self._keep(change, result, kept)
                    else:
                        path = self._path_of(change)
                        self._apply(change, path, result, manifest.worker, submitted_ns)
                        applied.append((change, path))
                except OSError as error:
                    problems.append(f"the call's {change.path} cannot be written here: {error}")
                except _Conflict as conflict:
                    problems.append(f"{change.path} {conflict}")
            with suppress(OSError):
                set_folder_times(applied)
        if len(problems) > MAX_NAMED_FILES:
            problems[MAX_NAMED_FILES:] = [f"the same holds for {len(problems) - MAX_NAMED_FILES} more files"]
        if kept:
            problems.append(f"what the call has written is in {kept}")
        return HeadroomError("\n".join(problems)) if problems else None

    def _check_lacked_files(self, manifest: Manifest, *, is_early: bool) -> None:
        """Until a change is applied, it counts as refused."""
        if manifest.lacks_files:
            self.shared.stop_withholding()
            raise FilesLacked("the call has needed a large file that another worker had written")
        lacked = None
        if reads := manifest.reads:
            paths = list(map(self._in_sandbox, reads.paths))
            reads = replace(reads, paths=paths, listed_patterns=list(map(self._in_sandbox, reads.listed_patterns)))
            lacked = self.shared.lacked_by(manifest.worker, reads)
        if manifest.changes:
            self.shared.note_received(manifest.worker, manifest.sequence)
            self.has_files_for_queued_calls = reads is not None
        for change in manifest.changes:
            self.shared.note_refusal(self._in_sandbox(change.path), manifest.worker)
        if reads and is_early:
            raise FilesLacked("the call has used files before an earlier call that had to run again")
        if lacked:
            raise FilesLacked(f"the call has used another version of {lacked} than the calls before it have left here")

    def _unsent_files(self, manifest: Manifest) -> list[str]:
        """On this machine, the call would have listed, removed or moved files that its worker did not have."""
        if self._is_attached:
            return []
        folders = [change.path for change in manifest.changes if change.action == Action.REMOVE_FOLDER]
        met = {path for tree in {*manifest.searches.trees, *folders} for path in _files_at(self._named(tree))}
        met.update(path for pattern in manifest.searches.patterns for path in _matches(self._named(pattern)))
        # `_is_due` decides on those.
        met.difference_update(self._named(change.path) for change in manifest.changes)
        return [
            f"{os.path.relpath(path, self.start_folder)} was not sent to the worker, so the call could not list, "
            "remove or move it; remove it here, or send it with Options(upload=['PATH:PATH'])"
            for path in sorted(met)
            if not self.shared.is_on_workers(path.relative_to(self.root).as_posix())
        ]

    def _open_databases(self, changes: list[Change]) -> list[str]:
        """A connection in WAL mode has the file `-shm`, and would write its own state over that of the call."""
        problems = []
        for name in sorted({re.sub(r"-(wal|shm)$", "", change.path) for change in changes}):
            with suppress(OSError):
                index = self._named(f"{name}-shm")
                version = self._versions.of(index, index.lstat())
                if version == SENT_VERSION or is_edit(version):
                    problems.append(f"{name} is open here; close this SQLite database before the executor's first call")
        return problems

    def _conflicts(self, change: Change, content: IO[bytes], worker: str, submitted_ns: int) -> list[str]:
        try:
            path = self._path_of(change)
            if change.action not in (Action.MAKE_FOLDER, Action.REMOVE_FOLDER) and not path.is_dir():
                self._is_due(change, path, content, worker, submitted_ns)
        except _Conflict as conflict:
            return [f"{change.path} {conflict}"]
        return []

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

    def _apply(self, change: Change, path: Path, content: IO[bytes], worker: str, submitted_ns: int) -> None:
        offset = content.tell()
        name = self._in_sandbox(change.path)
        if change.action == Action.REMOVE_FOLDER:
            _remove_if_empty(path)
        elif change.action == Action.MAKE_FOLDER and not path.is_dir():
            path.mkdir(mode=0o700 | (change.new_mode or 0), parents=True)
        elif change.action == Action.SET_FOLDER_MODE:
            path.chmod(0o700 | (change.new_mode or 0))
        elif change.action == Action.MAKE_FOLDER or not self._is_due(change, path, content, worker, submitted_ns):
            self.shared.note_equal(name, path, worker)
            return
        else:
            content.seek(offset)
            self._save_unknown(change, path)
            if change.action == Action.REMOVE:
                path.unlink()
            else:
                # A call that has not seen the file has not chosen its mode.
                keeps_mode = change.old_version is None and path.exists()
                write_file(replace(change, new_mode=None) if keeps_mode else change, content, path)
                note_version(path, path.lstat(), change.new_version)
        self.shared.note_change(name, path, worker)

    def _save_unknown(self, change: Change, path: Path) -> None:
        """Copies a file that no worker has seen. The call might have spared it, in a way that leaves no trace."""
        if not path.is_file() or self._versions.of(path, path.lstat()) or LIBRARY_FOLDER.search(change.path):
            return
        if self._earlier_folder is None:
            self._earlier_folder = make_own_folder("earlier", self.start_folder)
            warn(f"calls replace files that were not sent, such as {change.path}; yours are in {self._earlier_folder}")
        copy = self._earlier_folder / path.relative_to(self.root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if os.path.lexists(copy):
            copy = copy.with_name(f"{copy.name}.{time.time_ns()}")
        shutil.copy2(path, copy, follow_symlinks=False)

    def _named(self, path: str) -> Path:
        return Path(os.path.normpath(self.start_folder / path))

    def _in_sandbox(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self._start_in_sandbox, path))

    def _path_of(self, change: Change) -> Path:
        named = self._named(change.path)
        path = Path(os.path.realpath(named.parent), named.name)
        # As the call would have done here, it writes through a link that its worker has not got.
        if change.action in (Action.WRITE, Action.MAKE_FOLDER, Action.SET_FOLDER_MODE):
            path = Path(os.path.realpath(path))
        if not path.is_relative_to(self.root):
            raise _Conflict(f"leads to {path}, outside of {self.root}; let the call write to a path inside that folder")
        return path

    def _is_due(self, change: Change, path: Path, content: IO[bytes], worker: str, submitted_ns: int) -> bool:
        """False: the file is already as the call would have left it."""
        try:
            status = path.lstat()
        except FileNotFoundError:
            if change.action == Action.REMOVE:
                # On one machine, only one of two calls can move a file.
                is_taken = self.shared.was_changed_by_another(self._in_sandbox(change.path), worker)
                if change.access != Access.REPLACED and is_taken:
                    raise _Conflict("was moved or removed by two calls; give each call files of its own") from None
                return False
            if change.old_version is None or change.access == Access.REPLACED or self._is_attached:
                return True
            raise _Conflict(
                "was changed by the call, but is not here any more, or was sent under another name; "
                "let the call write a new file"
            ) from None
        version = self._versions.of(path, status)
        if version is not None and version == change.old_version:
            return True
        is_edited = is_edit(version) and _changed_ns(status) > submitted_ns
        # Such as a marker, or an entry of a cache that two workers have filled.
        is_new = change.old_version is None and change.access == Access.REWRITTEN
        may_be_equal = is_new or not change.size_bytes or change.access == Access.REPLACED or self._is_attached
        if may_be_equal and change.action == Action.WRITE and _has_content(path, status, change, content):
            return False
        if version is None and change.action == Action.WRITE and not os.access(path, os.W_OK):
            raise _Conflict("is read-only here, and was not sent to the worker; remove it first, or make it writable")
        # What a call removes, it has usually read, perhaps with compiled code.
        if change.access == Access.REPLACED and change.action != Action.REMOVE and not is_edited:
            return True
        is_of_other_call = not is_edit(version) and (
            _changed_ns(status) > submitted_ns
            or self.shared.was_changed_by_another(self._in_sandbox(change.path), worker)
        )
        raise _Conflict(self._explain(change, is_of_other_call=is_of_other_call, is_edited=is_edited))

    def _explain(self, change: Change, *, is_of_other_call: bool, is_edited: bool) -> str:
        if self._is_attached:
            return "is here already, with other content than the call has left; attach from an empty folder"
        if is_of_other_call:
            return "was changed by two calls at the same time; give each call a file of its own, or return the data"
        if is_edited:
            return "was edited here while the call ran, and stays as it is; submit the call again with a new executor"
        if change.old_version is None:
            return (
                "was not sent to the worker, and the call would perhaps have added to it or left it alone; "
                "remove it first, or send it with Options(upload=['PATH:PATH'])"
            )
        return "is another version here than the call has changed; submit the call again with a new executor"

    def _keep(self, change: Change, content: IO[bytes], folder: Path | None) -> Path | None:
        """Returns the folder that has the call's versions."""
        if change.action != Action.WRITE:
            return folder
        folder = folder or make_own_folder("conflict", self.start_folder)
        steps = [step for step in Path(change.path).parts if step not in ("..", Path(change.path).anchor)]
        write_file(change, content, folder.joinpath(*steps))
        return folder


def _with_content(changes: list[Change], contents: IO[bytes], offset: int) -> Iterator[Change]:
    """Moves `contents` to that of each change, and in the end behind them all."""
    for change in changes:
        contents.seek(offset)
        yield change
        offset += change.size_bytes
    contents.seek(offset)


def _changed_ns(status: os.stat_result) -> int:
    # On Windows, `st_ctime` is the time of creation.
    return status.st_mtime_ns if os.name == "nt" else status.st_ctime_ns


def _has_content(path: Path, status: os.stat_result, change: Change, content: IO[bytes]) -> bool:
    if not stat.S_ISREG(status.st_mode) or status.st_size != change.size_bytes:
        return False
    with path.open("rb") as file:
        return all(data == content.read(len(data)) for data in iter(lambda: file.read(COPY_BYTES), b""))


def _files_at(path: Path) -> Iterator[Path]:
    """The file, or those below the folder. It follows no link."""
    if path.is_symlink() or path.is_file():
        yield path
        return
    for folder, _, names in os.walk(path):
        if os.path.basename(folder) != "__pycache__":
            yield from (Path(folder, name) for name in names)


def _matches(pattern: Path) -> list[Path]:
    """As for `glob`, only a pattern that begins with a dot matches hidden names."""
    with suppress(OSError):
        names = filter(is_reported, fnmatch.filter(os.listdir(pattern.parent), pattern.name))
        return [pattern.parent / name for name in names if pattern.name.startswith(".") or not name.startswith(".")]
    return []


def _remove_if_empty(folder: Path) -> None:
    """It may have files of other workers."""
    try:
        folder.rmdir()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTEMPTY):
            raise
