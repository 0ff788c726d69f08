"""Brings a worker's sandbox up to date with the files that its caller passes on (`_shared_files.py`)."""

import io
import os
import shutil
import stat
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO

from ._file_changes import (
    MAX_SHARED_BYTES,
    Action,
    Change,
    Index,
    Manifest,
    is_behind_link,
    set_folder_times,
    write_file,
)
from ._left_out_folders import LeftOutFolders
from ._placeholders import Placeholders
from ._sandbox import Sandbox


class CatchUp:
    """`download` returns the object with this URI."""

    def __init__(self, sandbox: Sandbox, download: Callable[[str], IO[bytes]]) -> None:
        self.revision = 0
        self.placeholders = Placeholders()
        self.left_out_folders = LeftOutFolders()
        # Each path that has become left out, with its name for `LeftOutFiles`, and with `None` when it no longer is.
        self.left_out_log: list[tuple[str, str | None]] = []
        self._left_out: dict[str, str | None] = {}
        self._sandbox = sandbox
        self._download = download
        self._applied_indexes: set[str] = set()
        self._received = (0, 0)
        self._dropped_outcomes = 0
        self.is_at_limit = False

    def apply(self, revision: int, uris: list[str]) -> None:
        """It comes before each call."""
        if revision > self.revision:
            segments = [it for it in zip(uris[::2], uris[1::2], strict=True) if it[0] not in self._applied_indexes]
            self._apply_segments([(self._read_index(index), contents) for index, contents in segments])
            self._applied_indexes = set(uris[::2])
            self.revision = revision
        self.placeholders.begin_call()
        self.left_out_folders.begin_call()

    def may_have_dropped_files(self, dropped_outcomes: int) -> bool:
        """Whether the caller has given up further outcomes, and lacks files that the sandbox has."""
        has_dropped_more = dropped_outcomes > self._dropped_outcomes
        self._dropped_outcomes = max(dropped_outcomes, self._dropped_outcomes)
        return has_dropped_more and self._received[1] < self._sandbox.sequence

    def _read_index(self, uri: str) -> Index:
        with self._download(uri) as file:
            file.seek(0)
            return Index.decode(file.read())

    def _apply_segments(self, segments: list[tuple[Index, str]]) -> None:
        latest: dict[str, tuple[Change, str, int]] = {}
        for index, contents_uri in segments:
            self._received = index.received.get(self._sandbox.worker, self._received)
            self.is_at_limit = index.is_at_limit
            offset = 0
            for change in index.changes:
                latest[change.path] = (change, contents_uri, offset)
                offset += change.size_bytes
        for change, _, _ in latest.values():
            self._note_left_out(change)
        due = [it for _, it in sorted(latest.items()) if self._is_due(it[0])]
        with ExitStack() as stack:
            uris = {uri for change, uri, _ in due if change.size_bytes}
            contents = {uri: stack.enter_context(self._download(uri)) for uri in uris}
            stack.callback(self._sandbox.finish_adopting, [change.path for change, _, _ in due])
            # What a folder holds goes before it, and comes after it.
            for change, _, _ in reversed(due):
                if not is_behind_link(Path(change.path)):
                    _clear_way(change)
                if not os.path.lexists(change.path):
                    self._sandbox.adopt(change.path, change.new_version)
            for change, uri, offset in due:
                content = contents.get(uri) or io.BytesIO()
                content.seek(offset)
                # This worker has put a file in the place of a folder, which the caller does not know yet.
                with suppress(NotADirectoryError, FileExistsError):
                    self._put(change, content)
            paths = [(change, Path(change.path)) for change, _, _ in due]
            set_folder_times(it for it in paths if it[1].parent.is_dir() and not is_behind_link(it[1]))

    def _note_left_out(self, change: Change) -> None:
        name = None
        if change.action == Action.LEAVE_OUT:
            name = change.path + ("/" if _is_left_out_folder(change) else "")
        if name != self._left_out.get(change.path):
            self._left_out[change.path] = name
            self.left_out_log.append((change.path, name))

    def _is_due(self, change: Change) -> bool:
        if self._sandbox.has_newer_change(change.path, self._received[0]):
            return False
        if change.path in self.placeholders and change.action != Action.WITHHOLD:
            return True
        return not change.new_version or change.new_version != self._sandbox.version_of(change.path)

    def _put(self, change: Change, content: IO[bytes]) -> None:
        path = Path(change.path)
        self.placeholders.forget(change.path)
        self.left_out_folders.discard(change.path)
        if _is_absent(change) or is_behind_link(path):
            return
        if change.action == Action.LEAVE_OUT:
            self.left_out_folders.add(change.path)
        elif change.action == Action.WITHHOLD:
            self.placeholders.make(change)
        elif change.action == Action.MAKE_FOLDER:
            path.mkdir(parents=True, exist_ok=True)
        else:
            write_file(change, content, path)
        self._sandbox.adopt(change.path, change.new_version)

    def refusal_for(self, placeholder: str) -> Manifest:
        """For a call that has needed the file."""
        if not self.is_at_limit:
            return Manifest([], lacks_files=True)
        return Manifest(
            [],
            f"the call needs {placeholder}, which another worker has written, and at most {MAX_SHARED_BYTES >> 30} GiB "
            "of such files are passed on; remove some from your folder, or use Client.submit(outputs=...)",
        )


def _is_left_out_folder(change: Change) -> bool:
    return change.action == Action.LEAVE_OUT and stat.S_ISDIR(change.new_mode or 0)


def _is_absent(change: Change) -> bool:
    return change.action in (Action.REMOVE, Action.LEAVE_OUT) and not _is_left_out_folder(change)


def _clear_way(change: Change) -> None:
    """Removes what the change replaces, unless it can do that in place."""
    path = Path(change.path)
    if path.is_symlink() or path.is_file():
        if change.action != Action.WRITE or path.is_symlink() or not os.access(path, os.R_OK | os.W_OK):
            path.unlink()
    elif path.is_dir() and _is_absent(change):
        shutil.rmtree(path / "__pycache__", ignore_errors=True)
        # It may have files that were sent, or that the caller has not received yet.
        with suppress(OSError):
            path.rmdir()
    elif path.is_dir() and change.action not in (Action.MAKE_FOLDER, Action.LEAVE_OUT):
        shutil.rmtree(path)
