"""Finds the project that an executor takes along when its options name none."""

import os
from pathlib import Path

REQUIREMENTS = ("uv.lock", "requirements.txt")


def requirements_in(folder: Path) -> Path | None:
    return next((folder / name for name in REQUIREMENTS if (folder / name).is_file()), None)


def find_project() -> Path | None:
    """The working directory, or the checkout of the same owner that it is in, if that has requirements."""
    here = Path.cwd().resolve()
    home = Path(os.path.expanduser("~")).resolve()
    for folder in (here, *here.parents):
        if home.is_relative_to(folder) or folder.stat().st_uid != here.stat().st_uid:
            break
        is_root = any((folder / name).exists() for name in (".git", "pyproject.toml"))
        if (folder == here or is_root) and requirements_in(folder):
            return folder
        if (folder / ".git").exists():
            break
    return None
