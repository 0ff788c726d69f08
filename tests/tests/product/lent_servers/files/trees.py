"""`make DIR` fills a directory with the same random trees each time. `describe DIR` prints what a copy has to keep."""

import os
import random
import stat
import sys
import zlib
from pathlib import Path

SEEDS = 12
NAMES = ["a", "b c", ".hidden", "-x", "ü", "*", "new\nline", "l" * 120, os.fsdecode(b"\xff")]


def write_file(path: Path, choose: random.Random) -> None:
    with path.open("wb") as file:
        file.write(choose.randbytes(choose.choice([0, 1, 511, 512, 513, 4096, 20_000])))
        if choose.random() < 0.3:
            # An extension block of tar describes 21 extents.
            for _ in range(choose.choice([0, 1, 3, 20, 21, 45])):
                file.seek(choose.randrange(100_000, 150_000), os.SEEK_CUR)
                file.write(b"x" * choose.randrange(1, 5000))
            file.truncate(file.tell() + choose.choice([0, 300_000]))
    path.chmod(choose.choice([0o644, 0o600, 0o755, 0o444, 0o666]))


def set_time(path: Path, choose: random.Random) -> None:
    # Python's tarfile has times as floats, which hold these fractions exactly.
    time_ns = choose.randrange(1, 2**31) * 10**9 + choose.randrange(64) * 10**9 // 64
    os.utime(path, ns=(0, time_ns), follow_symlinks=False)


def make(top: Path, choose: random.Random) -> None:
    top.mkdir(parents=True)
    folders = [top]
    files: list[Path] = []
    links: list[Path] = []
    for number in range(25):
        path = choose.choice(folders) / f"{choose.choice(NAMES)}{number}"
        kind = choose.choice(["folder", "file", "file", "hard link", "link"])
        if kind == "folder":
            path.mkdir()
            folders.append(path)
        elif kind == "link":
            target = choose.choice([*folders, *files, *links, top / "missing"])
            path.symlink_to(choose.choice(["", "./", ".//"]) + os.path.relpath(target, path.parent))
            links.append(path)
        elif kind == "hard link" and files:
            path.hardlink_to(choose.choice(files))
        else:
            write_file(path, choose)
            files.append(path)
    for path in [*folders, *files, *links]:
        set_time(path, choose)
    for folder in folders:
        folder.chmod(choose.choice([0o755, 0o700, 0o555, 0o500]))


def describe(path: Path, first_names: dict[int, Path]) -> None:
    found = path.lstat()
    facts: list[object] = [path, stat.filemode(found.st_mode)]
    if not path.is_symlink() or "--no-link-times" not in sys.argv:
        facts.append(found.st_mtime_ns)
    if path.is_symlink():
        facts.append(os.readlink(path))
    elif path.is_file():
        has_holes = found.st_blocks * 512 < found.st_size / 2
        facts += [found.st_size, zlib.crc32(path.read_bytes()), has_holes]
        facts.append(first_names.setdefault(found.st_ino, path))
    print(ascii(facts))
    if stat.S_ISDIR(found.st_mode):
        for child in sorted(path.iterdir()):
            describe(child, first_names)


if sys.argv[1] == "make":
    for seed in range(SEEDS):
        make(Path(sys.argv[2], str(seed)), random.Random(seed))
    set_time(Path(sys.argv[2]), random.Random(SEEDS))
    Path(sys.argv[2]).chmod(0o555)
else:
    os.chdir(sys.argv[2])
    describe(Path(), {})
