"""Copies the results of a job's tasks to this machine, as `headroom job fetch JOB DIR` does."""

import csv
import tarfile
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from . import _archive
from ._errors import HeadroomError, IncompleteResults, Unreachable, warn
from ._fetched import FetchedFolder
from ._http import Json
from ._result_path import ResultPath
from ._results import RECURRING_KINDS, WHY_MISSING, ResultReader, Results, why_missing

MANIFEST = "manifest.csv"
MAX_EXPLAINED = 20


class Task:
    def __init__(self, job: Json, record: Json, *, has_folder: bool) -> None:
        self.id: str = record["task_id"]
        self.state: str = record["state"].removeprefix("JOB_STATE_").lower()
        self.exit_code: int | None = record.get("result", {}).get("exit_code")
        self.cells: dict[str, str] = dict(zip(job["columns"], record["cells"], strict=False))
        self.line: str | None = record.get("line")
        self.results = next(iter(Results.of(record)), None)
        self.has_restarted = False
        if self.results and self.results.has_succeeded():
            if job["kind"] in RECURRING_KINDS:
                start_id = self.results.attempt["start_id"]
                self.has_restarted = any(last["start_id"] != start_id for last in record["attempts"][-1:])
            else:
                self.has_restarted = self.state != "succeeded"
        # A gang that ran in the foreground has no indices any more.
        name = self.id.rpartition("-")[2] if job["kind"] == "JOB_KIND_GANG" else self.id
        self.folder = Path(str(record.get("index", name)) if has_folder else "")


@dataclass(frozen=True)
class Missing:
    sentence: str
    absent: str | None = None
    """The output of which a successful task has left nothing."""
    fetched: tuple[Path, ...] = ()
    """The files that have arrived all the same."""


class Fetch:
    def __init__(self, reader: ResultReader, job: Json, root: Path) -> None:
        self._reader = reader
        self._job = job
        self._outputs: list[str] = job["outputs"]
        self._root = root

    def prepare(self, tasks: list[Task]) -> None:
        """Moves the results of other jobs and attempts out of the way, and writes the manifest of a sweep."""
        folder = FetchedFolder(self._root, self._job)
        for task in tasks:
            start_id = task.results.attempt["start_id"] if task.results else ""
            for output in self._outputs:
                # `copy` reports a cell that makes no valid path.
                with suppress(HeadroomError):
                    folder.claim(task.folder, ResultPath(output, task.cells), start_id)
        is_sweep = any(task.cells or task.line is not None for task in tasks)
        if is_sweep:
            folder.claim(Path(), ResultPath(MANIFEST, {}), "")
        folder.save()
        if is_sweep:
            self._write_manifest(tasks)

    def copy(self, tasks: list[Task]) -> list[Path]:
        files: dict[Task, list[Path]] = {task: [] for task in tasks}
        missing = []
        # A slow node does not hold up what the store has.
        for task in sorted(tasks, key=self._is_due):
            if task.results is None:
                why = "they have expired or were deleted" if task.state == "succeeded" else f"it is {task.state}"
                missing.append(Missing(f"{task.id} has no results: {why}"))
                continue
            if task.has_restarted:
                sentence = f"{task.id}: these are earlier results; it was started again, and has not succeeded since"
                if self._job["kind"] in RECURRING_KINDS:
                    warn(sentence)
                else:
                    missing.append(Missing(sentence))
            for output in self._outputs:
                copied = self._copy_one(task, task.results, output)
                if isinstance(copied, Missing):
                    missing.append(copied)
                    files[task] += copied.fetched
                else:
                    files[task] += copied
        missing = [it for it in missing if it.absent not in self._job.get("optional_outputs", [])]
        missing += map(Missing, _gaps(tasks))
        if self._job["kind"] == "JOB_KIND_GANG":
            # In most gangs, one rank writes the results.
            ranks_without = Counter(it.absent for it in missing)
            missing = [it for it in missing if it.absent is None or ranks_without[it.absent] == len(tasks)]
        fetched = [path for paths in files.values() for path in paths]
        if missing:
            sentences = [it.sentence for it in missing]
            head = f"cannot fetch all results of {self._job['name']}; the others are in {self._root}"
            error = IncompleteResults("\n  ".join([head, *sentences[:MAX_EXPLAINED]]), fetched, sentences)
            error._unstored_successes = list(self._unstored_successes(tasks))
            raise error
        return fetched

    def _unstored_successes(self, tasks: list[Task]) -> Iterator[tuple[str, str]]:
        for task in [] if self._job["kind"] in RECURRING_KINDS else tasks:
            results = task.results
            if results and results.has_succeeded() and {"due", "lost"}.intersection(map(results.state, self._outputs)):
                yield task.id, results.attempt["start_id"]

    def _is_due(self, task: Task) -> bool:
        return task.results is not None and "due" in map(task.results.state, self._outputs)

    def _copy_one(self, task: Task, results: Results, output: str) -> list[Path] | Missing:
        place = f"{task.id} on {results.attempt['hostname']}: {output}"
        is_partial = not results.has_succeeded()
        copies = {}
        try:
            path = ResultPath(output, task.cells)
            task.results = self._reader.wait_for_upload(results, output)
            why = why_missing(task.results, output)
            if why is None:
                with tempfile.TemporaryFile() as archive:
                    self._reader.read(task.results, output, archive)
                    copies = _archive.unpack(archive, path, self._root / task.folder, is_partial=is_partial)
        except Unreachable:
            raise
        except _archive.EntriesSkipped as error:
            if not is_partial:
                fetched = tuple(file for files in error.copies.values() for file in files)
                return Missing(f"{place}: {error}", fetched=fetched)
            copies = error.copies
        except (HeadroomError, OSError, tarfile.TarError) as error:
            why = str(error)
        if copies and is_partial:
            paths = ", ".join(map(str, list(copies)[:MAX_EXPLAINED]))
            return Missing(f"{place}: the task has not succeeded; what it has left is in {paths}")
        if copies:
            return [file for files in copies.values() for file in files]
        why = why or WHY_MISSING["absent"]
        if is_partial:
            return Missing(f"{place}: {why}; the task has not succeeded")
        is_absent = task.results is not None and task.results.state(output) == "absent"
        return Missing(f"{place}: {why}", output if is_absent else None)

    def _write_manifest(self, tasks: list[Task]) -> None:
        rows = [["folder", "task_id", "state", "exit_code", *(self._job["columns"] or ["line"])]]
        for task in tasks:
            code = "" if task.exit_code is None else str(task.exit_code)
            rows.append([str(task.folder), task.id, task.state, code, *(task.cells.values() or [task.line or ""])])
        with (self._root / MANIFEST).open("w", encoding="utf-8", newline="") as file:
            csv.writer(file, lineterminator="\n").writerows(map(_as_text, row) for row in rows)


def _as_text(cell: str) -> str:
    """A spreadsheet would compute what begins like a formula."""
    return f"'{cell}" if cell.startswith(tuple("=+-@\t\r")) else cell


def _gaps(tasks: list[Task]) -> list[str]:
    """What results are known to lack although they were stored."""
    found = []
    for task in tasks:
        if task.results is None:
            continue
        if task.results.warning:
            found.append(f"{task.id}: {task.results.warning}")
        if task.results.has_succeeded() and task.results.attempt["memory_kills"]:
            cause = "the kernel killed a process for lack of memory"
            found.append(f"{task.id}: its results may be incomplete, because {cause}")
    return found
