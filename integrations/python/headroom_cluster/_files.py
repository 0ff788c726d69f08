"""Packs a folder for a job, and unpacks its results."""

import json
import os
import shutil
import tarfile
import warnings
from collections.abc import Iterator
from pathlib import Path, PurePath
from typing import IO

from pathspec import GitIgnoreSpec

from ._errors import HeadroomError

MAX_INPUT_BYTES = 16 << 30


def pack(root: Path, into: IO[bytes]) -> None:
    paths = list(_walk(root, []))
    if sum(path.lstat().st_size for path in paths) > MAX_INPUT_BYTES:
        raise HeadroomError(f"{root} has more than 16 GiB; leave files out with .gitignore")
    with tarfile.open(fileobj=into, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in paths:
            archive.add(path, path.relative_to(root).as_posix(), recursive=False, filter=_for_node)


def _for_node(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    if os.name == "nt":
        # Windows does not say which files are programs.
        entry.mode = 0o755
    return None if entry.isdev() else entry


def _walk(folder: Path, rules: list[tuple[Path, GitIgnoreSpec]]) -> Iterator[Path]:
    """`rules`: the .gitignore files above, the nearest first."""
    if (folder / ".gitignore").is_file():
        data = (folder / ".gitignore").read_bytes()
        lines = data.decode(json.detect_encoding(data), errors="replace").splitlines()
        rules = [(folder, GitIgnoreSpec.from_lines(lines)), *rules]
    for path in sorted(folder.iterdir()):
        is_folder = path.is_dir() and not path.is_symlink()
        names = ((spec, path.relative_to(base).as_posix() + "/" * is_folder) for base, spec in rules)
        verdicts = (spec.check_file(name).include for spec, name in names)
        is_ignored = next((verdict for verdict in verdicts if verdict is not None), False)
        # A virtual environment works only on the machine that has made it.
        if is_ignored or path.name in (".git", "__pycache__") or is_folder and (path / "pyvenv.cfg").exists():
            continue
        yield path
        if is_folder:
            yield from _walk(path, rules)


def unpack(file: IO[bytes], into: Path) -> list[Path]:
    """Returns the files. The archive comes from somebody else's server, so links are left out."""
    written = []
    file.seek(0)
    with tarfile.open(fileobj=file, mode="r:") as archive:
        for entry in archive:
            name = PurePath(entry.name)
            if name.anchor or ".." in name.parts:
                raise HeadroomError(f"the result has {entry.name!r}, which leads out of {into}")
            path = into / name
            if entry.isdir():
                path.mkdir(parents=True, exist_ok=True)
            elif (entry.isfile() or entry.islnk()) and (content := archive.extractfile(entry)):
                path.parent.mkdir(parents=True, exist_ok=True)
                path.unlink(missing_ok=True)
                with path.open("xb") as target:
                    shutil.copyfileobj(content, target)
                path.chmod(entry.mode & 0o755 | 0o600)
                written.append(path)
            else:
                warnings.warn(f"{entry.name} is a link, and was not fetched", stacklevel=3)
    return written
