"""Finds the project that an executor takes along when its options name none."""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from ._folder import Folder, is_reported, name_of

REQUIREMENTS = ("uv.lock", "requirements.txt")


def requirements_in(folder: Path) -> Path | None:
    return next((folder / name for name in REQUIREMENTS if (folder / name).is_file()), None)


def find_project() -> Path | None:
    """The working directory, or the checkout of the same owner that it is in, if that has requirements."""
    here = Path.cwd().resolve()
    for folder in (here, *here.parents):
        if holds_home(folder) or folder.stat().st_uid != here.stat().st_uid:
            break
        is_root = any((folder / name).exists() for name in (".git", "pyproject.toml"))
        if (folder == here or is_root) and requirements_in(folder):
            return folder
        if (folder / ".git").exists():
            break
    return None


def holds_home(folder: Path) -> bool:
    """No node should learn the names in such a folder, unless its user sends it."""
    return Path(os.path.expanduser("~")).resolve().is_relative_to(folder)


def unsent_paths(directory: Path | None, left_out: Iterable[Path]) -> list[str]:
    """What the calls must not take for empty, as `LeftOutFiles` reads it. Without a directory, nothing was sent."""
    if directory is None:
        try:
            directory = Path.cwd().resolve()
            left_out = [Path(name) for name in sorted(os.listdir(directory)) if is_reported(name)]
        except OSError:
            # The caller would find nothing there either.
            return []
        if holds_home(directory):
            return []
    names = [name_of(directory, path) for path in left_out if _may_have_data(directory / path)]
    # A path that the caller has made absolute leads nowhere on a node.
    return [*names, f"{directory.as_posix()}/"]


def _may_have_data(path: Path) -> bool:
    with suppress(OSError), os.scandir(path) as entries:
        return any(entries) and not (path / "pyvenv.cfg").exists()
    return True


def project_state() -> object:
    """It changes with anything that an executor with the defaults would send now."""
    project = find_project()
    if project is None:
        return unsent_paths(None, [])
    folder = Folder(project, is_checkout=True)
    folder.drop_hidden()
    statuses = folder.statuses()
    if requirements := requirements_in(project):
        # It is sent even if Git ignores it.
        statuses[requirements] = requirements.stat()
    versions = {path: _version(status) for path, status in statuses.items() if not _is_own_output(status)}
    return Path.cwd(), versions, unsent_paths(project, folder.left_out())


def _version(status: os.stat_result) -> tuple[int, ...]:
    # A folder's times also change with what is not sent.
    return () if stat.S_ISDIR(status.st_mode) else (status.st_size, status.st_mtime_ns, status.st_ctime_ns)


def _is_own_output(status: os.stat_result) -> bool:
    """A log such as `nohup.out` grows all the time."""
    with suppress(OSError):
        return any(os.path.samestat(status, os.fstat(descriptor)) for descriptor in (1, 2))
    return False
