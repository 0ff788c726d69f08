"""Chooses the files of a folder that a job gets, as `headroom run` does, and packs them."""

import functools
import itertools
import os
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from ._errors import HeadroomError
from ._gitignore import IgnoreRules, is_repository, tracked_despite_rules
from ._own_files import OWN_PREFIX

MAX_INPUT_BYTES = 16 << 30
# Nobody misses these.
NOT_REPORTED = (".git", ".gitignore", "__pycache__")
MAX_NAMED = 8


class Folder:
    """With `is_checkout`, it has what a checkout would have, and new files. Otherwise it has all."""

    def __init__(self, root: Path, *, is_checkout: bool) -> None:
        self._root = root.resolve()
        rules = IgnoreRules.above(self._root) if is_checkout else None
        self._paths = {path.relative_to(self._root) for path in _walk(self._root, rules)}
        if is_checkout:
            tops = [path for path in self._paths if is_repository(self._root / path)]
            tops = [Path(), *(top for top in tops if not (self._root / top).is_symlink())]
            for path in [top / it for top in tops for it in tracked_despite_rules(self._root / top)]:
                self._paths.update(it for it in (path, *path.parents[:-1]) if os.path.lexists(self._root / it))
                if is_repository(self._root / path) and not (self._root / path).is_symlink():
                    self._paths.update(path / it for it in Folder(self._root / path, is_checkout=True)._paths)

    def combine_with(self, is_uploaded: Callable[[Path], bool]) -> list[str]:
        """Drops the links in whose place uploads go, and says what the task will lack in spite of those."""
        self.drop(lambda path: is_uploaded(path) and (self._root / path).is_symlink())
        left_out = [name_of(self._root, path) for path in self.left_out() if not is_uploaded(path)]
        links = [f"{path.as_posix()} -> {(self._root / path).readlink()}" for path in self.links_out()]
        notes = {"leaves out": left_out, "has links that lead out of it:": links}
        return [f"{what} {_list(paths)}" for what, paths in notes.items() if paths]

    def left_out(self) -> list[Path]:
        """Without what is below a folder that is left out."""
        children: set[Path] = set()
        for path in [Path(), *self._paths]:
            source = self._root / path
            if source.is_dir() and not source.is_symlink():
                children.update(path / name for name in os.listdir(source) if is_reported(name))
        return sorted(children - self._paths)

    def links_out(self) -> list[Path]:
        links = (path for path in self._paths if (self._root / path).is_symlink())
        return sorted(path for path in links if _leads_out(path, Path(self._link_target(path))))

    def drop(self, is_dropped: Callable[[Path], bool]) -> None:
        self._paths = {path for path in self._paths if not is_dropped(path)}

    def drop_hidden(self) -> None:
        """Such as `.env`, which often has secrets."""
        self.drop(lambda path: any(map(_is_hidden, path.parts)))

    def statuses(self) -> dict[Path, os.stat_result]:
        return {path: (self._root / path).lstat() for path in self._paths}

    def check_size(self, max_bytes: int) -> None:
        """For a folder that its user has not named."""
        sizes = {path: status.st_size for path, status in self.statuses().items()}
        if sum(sizes.values()) > max_bytes:
            largest = [path.as_posix() for path in sorted(sizes, key=sizes.__getitem__, reverse=True)]
            raise HeadroomError(
                f"the project {self._root} has more than {max_bytes >> 20} MiB, the largest files first: "
                f"{_list(largest)}; send all with Options(directory={str(self._root)!r}), "
                "or name in .gitignore what the calls do not need"
            )

    def pack(self, name: Path, into: IO[bytes]) -> None:
        """`name` is its path in the sandbox."""
        if sum((self._root / path).lstat().st_size for path in self._paths) > MAX_INPUT_BYTES:
            raise HeadroomError(f"{self._root} has more than 16 GiB; leave files out with .gitignore")
        with tarfile.open(fileobj=into, mode="w", format=tarfile.GNU_FORMAT) as archive:
            for path in [Path(), *sorted(self._paths)]:
                if (name / path).parts:
                    for_node = functools.partial(self._for_node, path)
                    archive.add(self._root / path, (name / path).as_posix(), recursive=False, filter=for_node)

    def _for_node(self, path: Path, entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.mode = mode_for_node(entry.mode)
        if entry.issym():
            entry.linkname = self._link_target(path)
        return entry

    def _link_target(self, link: Path) -> str:
        """An absolute link to something that is sent becomes relative, so that it works on the node."""
        target = os.readlink(self._root / link)
        if Path(target).is_relative_to(self._root):
            inner = Path(target).relative_to(self._root)
            if inner in self._paths or not inner.parts:
                return Path(os.path.relpath(target, self._root / link.parent)).as_posix()
        return target


def is_reported(name: str) -> bool:
    """Whether a user would miss what has this name."""
    return name not in NOT_REPORTED and not name.startswith(OWN_PREFIX)


def name_of(root: Path, path: Path) -> str:
    """That of a folder ends with a slash."""
    return path.as_posix() + ("/" if (root / path).is_dir() else "")


def _is_hidden(name: str) -> bool:
    return name.startswith(".") and name != ".python-version"


def mode_for_node(mode: int) -> int:
    # Windows does not say which files are programs.
    return 0o755 if os.name == "nt" else mode & 0o777


def _walk(folder: Path, rules: IgnoreRules | None) -> Iterator[Path]:
    if rules:
        rules = rules.enter(folder)
    for path in folder.iterdir():
        is_folder = path.is_dir() and not path.is_symlink()
        if rules and (path.name == ".git" or path.name.startswith(OWN_PREFIX) or rules.ignores(path, is_folder)):
            continue
        # This client also runs on macOS and Windows, whose virtual environments work on no node.
        if rules and is_folder and (path / "pyvenv.cfg").exists():
            continue
        if is_folder or path.is_symlink() or path.is_file():
            yield path
        if is_folder:
            yield from _walk(path, IgnoreRules.above(path) if rules and is_repository(path) else rules)


def _leads_out(link: Path, target: Path) -> bool:
    climbs = list(itertools.takewhile(lambda step: step == "..", target.parts))
    return bool(target.anchor) or len(climbs) >= len(link.parts)


def _list(paths: list[str]) -> str:
    named = ", ".join(paths[:MAX_NAMED])
    return named if len(paths) <= MAX_NAMED else f"{named} and {len(paths) - MAX_NAMED} more"
