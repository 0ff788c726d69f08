"""Remembers which attempt each result in a folder is from, in the same file as `headroom job fetch`.

It deletes nothing: what is in the way moves to a hidden folder. If the record is lost, all results count as earlier.
"""

import json
import os
import stat
from pathlib import Path

from ._archive import writable
from ._errors import warn
from ._http import Json
from ._own_files import make_own_folder
from ._result_path import ResultPath, partial

RECORD_FILE = ".headroom-fetched.json"


class FetchedFolder:
    def __init__(self, root: Path, job: Json) -> None:
        self._root = root
        # Other clusters have the same numbers.
        self._job = [job["number"], job["submitted_ms"]]
        self._earlier: Path | None = None
        try:
            self._origins: Json = dict(json.loads((root / RECORD_FILE).read_bytes()))
        except (OSError, ValueError, TypeError):
            self._origins = {}

    def claim(self, task_folder: Path, result: ResultPath, start_id: str) -> None:
        """Clears the place of a task's result, unless that is from this attempt."""
        origin = {"job": self._job, "start_id": start_id}
        key = (task_folder / result.path).as_posix()
        if self._origins.get(key) != origin:
            for path in result.find(self._root / task_folder):
                self._set_aside(task_folder / path)
                self._set_aside(task_folder / partial(path))
            self._origins[key] = origin

    def save(self) -> None:
        self._root.mkdir(parents=True, exist_ok=True)
        (self._root / RECORD_FILE).write_text(json.dumps(self._origins))
        if self._earlier:
            warn(f"moved earlier results to {self._earlier}")

    def _set_aside(self, path: Path) -> None:
        source = self._root / path
        if not os.path.lexists(source):
            return
        if self._earlier is None:
            self._earlier = make_own_folder("earlier", self._root)
        target = self._earlier / path
        # A result inside of this one has moved there already.
        while os.path.lexists(target):
            target = target.with_name(f"{target.name}.rest")
        target.parent.mkdir(parents=True, exist_ok=True)
        mode = source.lstat().st_mode
        if stat.S_ISDIR(mode):
            # Only a writable folder can get another parent.
            source.chmod(mode | stat.S_IWUSR)
        with writable(source.parent):
            source.rename(target)
