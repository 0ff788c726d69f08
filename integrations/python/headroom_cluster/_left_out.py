"""Fails a call that searches or lists files which its caller has and its worker lacks.

Opening such a file fails by itself. But `glob` and `os.walk` take a missing folder for an empty one, and nothing shows
that a folder is partial. Python's audit events report these searches, whichever module makes them.
"""

import enum
import fnmatch
import glob
import os
import stat
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from types import FrameType
from typing import Any

from ._errors import HeadroomError
from ._left_out_folders import UNTOUCHED_TIME_NS

LISTING_EVENTS = ("os.listdir", "os.scandir")
EVENTS = frozenset((*LISTING_EVENTS, "glob.glob/2", "pathlib.Path.glob", "pathlib.Path.rglob"))
# They list folders for their callers.
PATH_PACKAGES = ("os", "pathlib", "glob")
# A module that is missing fails its import.
IMPORT_PACKAGES = ("importlib", "_frozen_importlib_external", "pkgutil")


class _Lister(enum.Enum):
    CALL = enum.auto()
    GLOB = enum.auto()
    """Its pattern was checked."""
    IMPORT = enum.auto()


@dataclass
class _Node:
    children: dict[str, "_Node"] = field(default_factory=dict)
    is_left_out: bool = False
    is_folder: bool = True


class LeftOutFiles:
    """`paths` are absolute or relative to the sandbox. Those of folders end with a slash."""

    def __init__(self, sandbox: str, paths: Iterable[str]) -> None:
        # What the last glob looks for in each folder that it lists.
        self._glob_names = "*"
        self._sandbox = sandbox
        self._root = _Node()
        self.update({path: path for path in paths})

    def update(self, names: Mapping[str, str | None]) -> None:
        """For each path, its name as in `paths`. `None`: it is no longer left out."""
        for path, name in names.items():
            node = self._root
            for step in PurePosixPath(self._sandbox, path).parts[1:]:
                node = node.children.setdefault(step, _Node())
            node.is_left_out = name is not None
            node.is_folder = name is None or name.endswith("/")

    def check(self, event: str, arguments: tuple[Any, ...], caller: FrameType | None) -> str | None:
        """Returns the folder that the call lists, with a pattern for the names that it looks for."""
        try:
            search = _search_of(event, arguments)
            if search is None:
                return None
            folder = os.path.abspath(search.folder)
        except (OSError, TypeError):
            # The function itself reports a wrong argument, or a working directory that is gone.
            return None
        if event not in LISTING_EVENTS:
            above, names = os.path.split(search.pattern)
            self._glob_names = "*" if glob.has_magic(above) or not names else names
            self._check_sent(folder, search)
            return None
        lister = self._lister(folder, caller)
        if lister == _Lister.CALL:
            self._check_sent(folder, search)
            return os.path.join(folder, "*")
        return os.path.join(folder, self._glob_names) if lister == _Lister.GLOB else None

    def make_parent(self, path: Any) -> None:  # noqa: ANN401
        """For what a call creates in a folder that its caller has."""
        with suppress(OSError, TypeError, ValueError):
            folder = PurePosixPath(os.path.abspath(os.fsdecode(path))).parent
            if not folder.is_relative_to(self._sandbox) or os.access(folder, os.F_OK):
                return
            node = self._root
            for name in folder.parts[1:]:
                node = node.children.get(name, _Node())
                if node.is_left_out and node.is_folder:
                    os.makedirs(folder, exist_ok=True)
                    return

    def _check_sent(self, folder: str, search: "_Search") -> None:
        pattern = os.path.normpath(os.path.join(glob.escape(folder), search.pattern))
        missing = next(_missing(self._root, "/", PurePosixPath(pattern).parts[1:]), None)
        if missing is None:
            return
        if PurePosixPath(missing).is_relative_to(self._sandbox):
            name = os.path.relpath(missing, self._sandbox)
            raise HeadroomError(
                f"the call searches files that were not sent to its worker, such as {name}; "
                f"send them with Options(upload=['{name}:{name}']), or search where none is left out"
            )
        raise HeadroomError(f"the call searches {missing}, which only its caller has; use a relative path")

    def _lister(self, folder: str, caller: FrameType | None) -> _Lister:
        while caller and _package_of(caller) in PATH_PACKAGES:
            if _package_of(caller) == "glob" or caller.f_code.co_name in ("glob", "rglob"):
                return _Lister.GLOB
            caller = caller.f_back
        if caller is None or _package_of(caller) in IMPORT_PACKAGES:
            return _Lister.IMPORT
        is_users_code = _package_of(caller) == "__main__" or caller.f_code.co_filename.startswith(self._sandbox)
        # Libraries look for plug-ins there.
        return _Lister.IMPORT if folder in sys.path and not is_users_code else _Lister.CALL


@dataclass(frozen=True)
class _Search:
    folder: str
    pattern: str


def _search_of(event: str, arguments: tuple[Any, ...]) -> _Search | None:
    """`None`: it starts from a file descriptor."""
    if event in LISTING_EVENTS:
        (folder,) = arguments
        return None if isinstance(folder, int) else _Search(os.fsdecode(folder or "."), "*")
    if event == "glob.glob/2":
        pattern, is_recursive, folder, descriptor = arguments
        pattern = os.fsdecode(pattern) if is_recursive else os.fsdecode(pattern).replace("**", "*")
        return _Search(os.fsdecode(folder or "."), pattern) if descriptor is None else None
    folder, pattern = map(os.fsdecode, arguments)
    return _Search(folder, f"**/{pattern}" if event == "pathlib.Path.rglob" else pattern)


def _missing(node: _Node, path: str, pattern: Sequence[str]) -> Iterator[str]:
    """The paths that were left out, and that the pattern would match or look into."""
    if node.is_left_out and (node.is_folder or not pattern) and _has_nothing(path):
        yield path
    if not pattern:
        return
    first, *rest = pattern
    if first == "**":
        yield from _missing(node, path, rest or ["*"])
        rest = list(pattern)
    for name in fnmatch.filter(node.children, first):
        if first.startswith(".") or not name.startswith("."):
            yield from _missing(node.children[name], os.path.join(path, name), rest)


def _has_nothing(path: str) -> bool:
    """An upload or a call may have made it, and a link may lead to a shared file system."""
    with suppress(OSError):
        status = os.stat(path)
        return stat.S_ISDIR(status.st_mode) and status.st_mtime_ns == UNTOUCHED_TIME_NS
    return True


def _package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]
