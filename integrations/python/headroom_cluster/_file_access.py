"""Tells a call that replaces a file from one that builds on its content, which the file itself does not show.

Of several calls that replace a file, the last one wins, as on one machine. Any other call needs the caller's version.
"""

import functools
import genericpath
import os
import pathlib
import re
import stat
import sys
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any

from ._errors import HeadroomError
from ._file_changes import LIBRARY_FOLDER, Access, Accesses

PROGRAM_EVENTS = frozenset(("subprocess.Popen", "os.system", "os.posix_spawn", "os.fork"))
LOCK_EVENTS = frozenset(("fcntl.flock", "fcntl.lockf"))
EVENTS = frozenset(("open", "os.mkdir", "os.remove", "os.rename", "shutil.rmtree", *PROGRAM_EVENTS, *LOCK_EVENTS))
# A further file counts as modified.
MAX_NOTED_FILES = 200_000
# Compiled code writes these, so no event shows that it never appends.
ALWAYS_WRITTEN_WHOLE = re.compile(r"(^|/)catboost_info/|\.(cbm|ckpt|onnx|pt|pth|safetensors|ubj|jpg|png)$")
# Pillow asks whether a file exists only to remove it after an error, and `makedirs` and `copy` only to make it.
IGNORED_CHECKERS = ("PIL.Image", "os", "shutil")


class FileAccesses:
    """It sees what Python code does in this process."""

    def __init__(self, sandbox: str) -> None:
        self._prefix = sandbox + "/"
        self._seen: set[str] = set()
        self._listed: set[str] = set()
        # What the call has missed, and the folders of that.
        self._missed: set[str] = set()
        self._written: dict[str, Access] = {}
        self._removed: set[str] = set()
        self._has_started_program = False
        self._has_locked = False

    def take(self) -> Accesses | None:
        """What may have been used since the last time."""
        sets = (self._seen, self._listed, self._missed, self._removed)
        if not (any(sets) or self._written or self._has_started_program or self._has_locked):
            return None
        read = dict.fromkeys((name for name in list(self._seen) if "__pycache__" not in name), Access.READ)
        # A file that was written anew replaces the caller's anyway.
        removed = [name for name in list(self._removed) if not _is_file(self._prefix + name)]
        by_path = dict.fromkeys(self._listed, Access.LISTED) | read | self._written
        by_path |= dict.fromkeys(removed, Access.REMOVED)
        accesses = Accesses(dict(by_path), self._has_started_program, self._has_locked)
        for names in sets:
            names.clear()
        self._written = {}
        self._has_started_program = False
        self._has_locked = False
        return accesses

    def note_listing(self, pattern: str) -> None:
        if (name := self._name_of(pattern)) and len(self._listed) < MAX_NOTED_FILES:
            self._listed.add(name)

    def on_event(self, event: str, arguments: tuple[Any, ...], caller: FrameType | None) -> None:
        if event == "open":
            path, _, flags = arguments
            if not flags & (os.O_WRONLY | os.O_RDWR):
                self._note_read(path)
            else:
                self._note_write(path, is_whole=bool(flags & os.O_TRUNC))
        elif event in PROGRAM_EVENTS:
            self._has_started_program = True
        elif event == "os.rename":
            self._note_read(arguments[0])
            self._note_write(arguments[1], is_whole=True)
        elif event in LOCK_EVENTS:
            self._has_locked = True
        elif event == "os.mkdir":
            # `os.makedirs` and `Path.mkdir` have this parameter.
            self._note_new_folder(arguments[0], may_exist=bool(caller and caller.f_locals.get("exist_ok")))
        elif event == "shutil.rmtree":
            self._note_removal(arguments[0])
        elif arguments[1] in (None, -1):
            self._note_write(arguments[0], is_whole=True)
            self._note_removal(arguments[0])

    def watch_existence_checks(self) -> None:
        """They have no audit event. A call that misses a file often starts a new one, where it would have added."""
        for name in ("exists", "isfile", "isdir"):
            check = self._noting(getattr(os.path, name))
            for module in (genericpath, os.path):
                setattr(module, name, check)
        for name in ("exists", "is_file", "is_dir"):
            setattr(pathlib.Path, name, self._noting(getattr(pathlib.Path, name)))

    def _noting(self, check: Callable[..., bool]) -> Callable[..., bool]:
        @functools.wraps(check)
        def noting_check(path: object, **named: object) -> bool:
            exists = check(path, **named)
            if not exists and sys._getframe(1).f_globals.get("__name__") not in IGNORED_CHECKERS:
                self._note_missing(path)
            return exists

        return noting_check

    def _note_read(self, path: object) -> None:
        if (name := self._name_of(path)) and len(self._seen) < MAX_NOTED_FILES:
            self._seen.add(name)

    def _note_new_folder(self, path: object, *, may_exist: bool) -> None:
        """Of several processes, only one can make a folder that must not exist, and so claim it."""
        name = self._check_writable(path)
        if not name or may_exist or "\0" in name or len(self._missed) >= MAX_NOTED_FILES:
            return
        folder = pathlib.PurePosixPath(name)
        if self._removed.isdisjoint(map(str, (folder, *folder.parents))) and not os.access(
            self._prefix + name, os.F_OK
        ):
            self._missed.add(name)

    def _note_removal(self, path: object) -> None:
        """The sandbox shows what becomes of a file that it has."""
        name = self._name_of(path)
        if name and "\0" not in name and not _is_file(self._prefix + name) and len(self._removed) < MAX_NOTED_FILES:
            self._removed.add(name)

    def _note_missing(self, path: object) -> None:
        name = self._name_of(path)
        # It may only be of another kind.
        if name and "\0" not in name and not os.access(self._prefix + name, os.F_OK):
            self._note_read(path)
            if len(self._missed) < MAX_NOTED_FILES:
                self._missed.update((name, os.path.dirname(name)))

    def _may_have_looked_at(self, name: str) -> bool:
        if name in self._seen or len(self._seen) >= MAX_NOTED_FILES:
            return True
        if LIBRARY_FOLDER.search(name):
            return False
        if self._has_started_program and "\0" not in name and os.access(self._prefix + name, os.F_OK):
            return True
        # The call may have chosen a folder because it seemed to be free.
        return any(str(folder) in self._missed for folder in pathlib.PurePosixPath(name).parents)

    def _note_write(self, path: object, *, is_whole: bool) -> None:
        name = self._check_writable(path)
        if not name or name in self._written or len(self._written) >= MAX_NOTED_FILES:
            return
        if not is_whole:
            self._written[name] = Access.MODIFIED
        elif self._may_have_looked_at(name):
            self._written[name] = Access.REWRITTEN
        else:
            self._written[name] = Access.REPLACED

    def _check_writable(self, path: Any) -> str | None:  # noqa: ANN401
        name = self._name_of(path)
        if name == "" and not os.path.isabs(path) and self._name_of(".") != "":
            raise HeadroomError(
                f"the call writes to {os.fsdecode(path)}, which is outside of the folder whose files reach the caller; "
                "use a path below the working directory"
            )
        return name

    def _name_of(self, path: Any) -> str | None:  # noqa: ANN401
        """Empty for a path outside of the sandbox. `None`: it is no path, which the function reports itself."""
        try:
            whole = os.path.abspath(os.fsdecode(path))
        except (OSError, TypeError):
            return None
        if whole + "/" == self._prefix:
            return "."
        return whole.removeprefix(self._prefix) if whole.startswith(self._prefix) else ""


def _is_file(path: str) -> bool:
    """Or a link. `os.path.isfile` would count as the call's own look at it."""
    with suppress(OSError):
        return not stat.S_ISDIR(os.lstat(path).st_mode)
    return False
