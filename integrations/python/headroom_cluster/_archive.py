"""Unpacks a result as `cp -a` would copy it. It comes from somebody else's server, so no link in it is followed."""

import os
import shutil
import stat
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, cast

from ._errors import HeadroomError
from ._result_path import ResultPath, partial
from ._staging import staging_folder

COPY_BYTES = 1 << 20
MAX_NAMED_ENTRIES = 5


class EntriesSkipped(HeadroomError):
    """All of a result is unpacked, to `copies`, except for some entries."""

    def __init__(self, message: str, copies: dict[Path, list[Path]]) -> None:
        super().__init__(message)
        self.copies = copies


def unpack(file: IO[bytes], result: ResultPath, root: Path, *, is_partial: bool) -> dict[Path, list[Path]]:
    """Returns each copy below `root` with its regular files.

    Nothing changes there before all is unpacked, and a folder that exists is merged.
    """
    near = root / result.base
    if is_partial and not result.pattern:
        near = partial(near)
    # A folder may be on another file system than its parent.
    beside = near if result.pattern or near.is_dir() else near.parent
    beside.mkdir(parents=True, exist_ok=True)
    copies = {}
    with writable(beside), staging_folder(beside) as hidden:
        staging = Staging(hidden)
        staging.extract(file)
        # The caller may have a link at this path, which is followed. So no node may put one there.
        _refuse_links(staging.root / result.base, below=staging.root)
        for path in result.find(staging.root):
            target = partial(root / path) if is_partial else root / path
            _refuse_links(target, below=near)
            target.parent.mkdir(parents=True, exist_ok=True)
            with writable(target.parent if target != beside else beside):
                copies[target] = list(staging.move(staging.root / path, target))
    # They come last, because their modes may forbid to write into them, and writing changes their times.
    for folder, entry in staging.moved_folders:
        _set_attributes(folder, entry)
    if staging.skipped:
        raise EntriesSkipped("; ".join(staging.skipped[:MAX_NAMED_ENTRIES]), copies)
    return copies


@contextmanager
def writable(folder: Path) -> Iterator[None]:
    """An earlier result may have made it read-only."""
    if os.access(folder, os.R_OK | os.W_OK | os.X_OK):
        yield
        return
    mode = stat.S_IMODE(folder.stat().st_mode)
    folder.chmod(mode | stat.S_IRWXU)
    try:
        yield
    finally:
        folder.chmod(mode)


class Staging:
    """A private folder that has the content of an archive until that is complete."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.moved_folders: list[tuple[Path, tarfile.TarInfo]] = []
        self.skipped: list[str] = []
        self._folders: dict[Path, tarfile.TarInfo] = {}

    def extract(self, file: IO[bytes]) -> None:
        file.seek(0)
        with tarfile.open(fileobj=file, mode="r:") as archive:
            entries = archive.getmembers()
        for entry in entries:
            path = self._inside(entry.name)
            path.parent.mkdir(parents=True, exist_ok=True)
            if entry.isdir():
                path.mkdir(exist_ok=True)
                self._folders[path] = entry
            elif entry.issym():
                self.skipped += _make_symlink(path, entry)
            elif entry.islnk():
                _make_hard_link(path, self._inside(entry.linkname))
            elif entry.isfile():
                _write(path, entry, file)
                _set_attributes(path, entry)
            else:
                self.skipped.append(f"{entry.name} is no file, folder or link, and was not fetched")

    def move(self, source: Path, target: Path) -> Iterator[Path]:
        """Yields the regular files that have arrived."""
        mode = source.lstat().st_mode
        if not stat.S_ISDIR(mode):
            if os.name == "nt" and target.is_file() and not target.is_symlink():
                # Windows replaces no read-only file.
                target.chmod(stat.S_IWRITE)
            source.replace(target)
            if stat.S_ISREG(mode):
                yield target
            return
        entry = self._folders.get(source)
        if entry and target.is_dir() and target.stat().st_mode & entry.mode & stat.S_IWUSR:
            # The caller may have made it private.
            entry.mode = target.stat().st_mode
        target.mkdir(exist_ok=True)
        with writable(target):
            for name in sorted(os.listdir(source)):
                # An earlier result may have put it there, to lead anywhere.
                if (target / name).is_symlink():
                    (target / name).unlink()
                yield from self.move(source / name, target / name)
        if entry:
            self.moved_folders.append((target, entry))

    def _inside(self, name: str) -> Path:
        if Path(name).anchor or ".." in Path(name).parts:
            raise HeadroomError(f"the result has {name!r}, which leads out of its folder")
        _refuse_links(self.root / name, below=self.root)
        return self.root / name


def _refuse_links(path: Path, *, below: Path) -> None:
    for step in (path, *path.parents):
        if step == below:
            return
        if step.is_symlink():
            raise HeadroomError(f"cannot write it: {step.relative_to(below)} is a link")


def _write(path: Path, entry: tarfile.TarInfo, archive: IO[bytes]) -> None:
    # The stubs of `tarfile` have another type for it.
    regions = cast("list[tuple[int, int]] | None", cast(object, entry.sparse))
    archive.seek(entry.offset_data)
    with path.open("xb") as file:
        for offset, left_bytes in [(0, entry.size)] if regions is None else regions:
            file.seek(offset)
            while left_bytes > 0:
                data = archive.read(min(left_bytes, COPY_BYTES))
                if not data:
                    raise HeadroomError(f"the result ends in the middle of {entry.name}")
                left_bytes -= file.write(data)
        file.truncate(entry.size)


def _make_symlink(path: Path, entry: tarfile.TarInfo) -> list[str]:
    """Returns a sentence if it is skipped."""
    try:
        path.symlink_to(entry.linkname)
    except OSError as error:
        # Windows asks for a privilege, and some file systems have no links.
        return [f"{entry.name} is a link to {entry.linkname}, and was not fetched: {error.strerror}"]
    if os.utime in os.supports_follow_symlinks:
        os.utime(path, (entry.mtime, entry.mtime), follow_symlinks=False)
    return []


def _make_hard_link(path: Path, original: Path) -> None:
    try:
        os.link(original, path)
    except OSError:
        # Some file systems have none.
        shutil.copyfile(original, path)
        shutil.copystat(original, path)


def _set_attributes(path: Path, entry: tarfile.TarInfo) -> None:
    os.utime(path, (entry.mtime, entry.mtime))
    path.chmod(entry.mode & 0o777)
