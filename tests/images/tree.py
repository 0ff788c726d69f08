"""Prints a line for each file below a directory, and stays on its file system."""

import hashlib
import os
import stat
import sys
from pathlib import Path


def walk(folder: Path) -> None:
    for path in sorted(folder.iterdir()):
        data = path.lstat()
        if stat.S_ISDIR(data.st_mode):
            print(path, stat.filemode(data.st_mode))
            if not path.is_mount():
                walk(path)
        elif stat.S_ISLNK(data.st_mode):
            print(path, "->", path.readlink())
        else:
            content = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""
            print(path, stat.filemode(data.st_mode), data.st_uid, data.st_nlink, int(data.st_mtime), content)


os.chdir(sys.argv[1])
walk(Path())
