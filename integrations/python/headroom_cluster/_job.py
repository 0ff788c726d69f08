"""Follows a job, and gets its output and its results."""

import io
import os
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Literal

from ._errors import ApiError, HeadroomError, IncompleteLog, IncompleteResults, JobFailed, warn
from ._fetch import Fetch, Task
from ._http import Json, Transport
from ._results import RECURRING_KINDS, ResultReader, Results, why_missing

FINAL_STATES = ("JOB_STATE_SUCCEEDED", "JOB_STATE_FAILED", "JOB_STATE_CANCELLED")
CANNOT_START_EXIT_CODE = 125
# How often a fetch begins again, because tasks were repeated whose results were lost meanwhile.
MAX_FETCH_REPEATS = 5
MAX_WAIT_S = 5.0
MAX_QUOTED_CHARS = 2000
MAX_QUOTED_NODES = 5


@dataclass(frozen=True)
class _Explanation:
    text: str
    is_waiting: bool
    is_impossible: bool


class Job:
    """`index` selects a task of an array, in all methods that have it."""

    def __init__(self, transport: Transport, record: Json) -> None:
        self.number: int = record["number"]
        self.name: str = record["name"]
        self._outputs: list[str] = record["outputs"]
        self._transport = transport
        self._has_warned = False
        self._path = f"/v1/jobs/{self.number}"

    def __repr__(self) -> str:
        return f"<Job {self.number} {self.name}>"

    def state(self) -> str:
        """Such as `waiting`, `running`, `succeeded`, `failed` or `cancelled`."""
        return str(self._transport.json("GET", self._path)["job"]["state"]).removeprefix("JOB_STATE_").lower()

    def why(self) -> str:
        """What `headroom why` says."""
        return self._explain().text

    def _warn_if_impossible(self) -> None:
        # The job is submitted, so its caller has to get it whatever happens here.
        with suppress(HeadroomError):
            why = self._explain()
            if why.is_impossible:
                self._has_warned = True
                warn(why.text)

    def _explain(self) -> _Explanation:
        answer = self._transport.json("GET", "/v1/why", {"subject": f"#{self.number}"})
        nodes = [f"{node['hostname']}: {node['reason']}" for node in answer["agents"][:MAX_QUOTED_NODES]]
        text = "\n  ".join([answer["summary"], *nodes, *answer["hints"]])
        return _Explanation(text, answer["waiting"], answer["impossible"])

    def wait(self, timeout: float | None = None, *, index: int | None = None) -> None:
        """Returns when it has succeeded. Raises `JobFailed`, or `TimeoutError` after `timeout` seconds."""
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        while True:
            wait_ms = round(max(min(deadline - time.monotonic(), MAX_WAIT_S), 0) * 1000)
            found = self._transport.json("GET", f"{self._path}/wait", {**self._select(index), "timeout_ms": wait_ms})
            record = found["job" if index is None else "task"]
            if record["state"] == "JOB_STATE_SUCCEEDED":
                self._warn_about_inputs(found["job"])
                return
            if record["state"] in FINAL_STATES:
                raise self._failure(record, found["job"])
            if cause := found.get("failed_dependency"):
                raise JobFailed(CANNOT_START_EXIT_CODE, f"{self.name} {cause}")
            if time.monotonic() >= deadline:
                raise TimeoutError(f"{self.name} has not finished within {timeout} s")
            # It may wait for ever, for example if it is too large for every node.
            if found["job"]["state"] == "JOB_STATE_WAITING" and not self._has_warned:
                self._has_warned = True
                warn(self.why())

    def logs(self, stream: Literal["stdout", "stderr"] = "stdout", *, index: int | None = None) -> str:
        """What the latest attempt has written so far. Raises `IncompleteLog` if a part of that cannot be read."""
        query = {**self._select(index), "file": stream}
        data = io.BytesIO()
        headers = self._transport.call("GET", f"{self._path}/logs", data, query)
        written_bytes = int(headers["x-next-offset"])
        if headers["x-ended"] != "true":
            # Only the read after the last byte shows an end of the output that has never reached the node's disk.
            rest = io.BytesIO()
            headers = self._transport.call("GET", f"{self._path}/logs", rest, {**query, "offset": written_bytes})
            if headers["x-ended"] == "true" and not rest.tell():
                written_bytes = int(headers["x-next-offset"])
        text = data.getvalue().decode(errors="replace")
        missing_bytes = written_bytes - data.tell()
        if missing_bytes > 0:
            raise IncompleteLog(
                f"{missing_bytes} of the {written_bytes} bytes of {self.name}'s {stream} cannot be read: its node is "
                "away, keeps only the newest output, or had a full disk; this error's `text` has the rest",
                text,
                missing_bytes,
            )
        return text

    def fetch(self, directory: str | os.PathLike[str] = ".", *, index: int | None = None) -> list[Path]:
        """Copies the outputs as `headroom job fetch JOB DIRECTORY` does, and returns the paths of their files.

        Those of a whole array go into a directory for each index, and earlier results there move to a hidden one.
        What an unsuccessful task has left gets the ending `.partial`. If a result is missing or partial, all others
        are copied, and then `IncompleteResults` is raised. With `index`, it first waits for that task.
        """
        if not self._outputs:
            raise HeadroomError(f"{self.name} has no results; submit it with `outputs`")
        if index is not None:
            with suppress(JobFailed):
                self.wait(index=index)
        for _ in range(MAX_FETCH_REPEATS):
            try:
                return self._fetch_once(Path(directory), index)
            except IncompleteResults as error:
                if not any([self._await_repeat(*attempt) for attempt in error._unstored_successes]):
                    raise
        return self._fetch_once(Path(directory), index)

    def _await_repeat(self, task_id: str, start_id: str) -> bool:
        """The cluster runs a task again whose node has left with its results. Returns whether it has done so."""
        while True:
            query = {"task": task_id, "timeout_ms": round(MAX_WAIT_S * 1000)}
            found = self._transport.json("GET", f"{self._path}/wait", query)
            task = found["task"]
            if task["state"] in FINAL_STATES or found.get("failed_dependency"):
                return bool(task["state"] == "JOB_STATE_SUCCEEDED" and task["attempts"][-1]["start_id"] != start_id)

    def _fetch_once(self, directory: Path, index: int | None) -> list[Path]:
        found = self._transport.json("GET", self._path, self._select(index))
        job = found["job"]
        self._warn_about_inputs(job)
        fetch = Fetch(ResultReader(self._transport, self._path), job, directory)
        if index is not None or ("task" in found and "index" not in found["task"]):
            return fetch.copy([Task(job, found["task"], has_folder=False)])
        tasks = [Task(job, record, has_folder=True) for record in self._tasks()]
        if not tasks:
            sentence = f"the results of {self.name} have expired or were deleted"
            raise IncompleteResults(sentence, [], [sentence])
        fetch.prepare(tasks)
        return fetch.copy(tasks)

    def read_result(self, output: str, into: IO[bytes], *, index: int | None = None) -> None:
        """Waits until the task has succeeded and the store has one of its outputs, and writes that as a tar archive."""
        if output not in self._outputs:
            raise HeadroomError(f"{self.name} has no output {output!r} that you may read")
        results = self._successful_results(index)
        reader = ResultReader(self._transport, self._path)
        results = reader.wait_for_upload(results, output)
        if why := why_missing(results, output):
            raise HeadroomError(f"cannot read {output} of {results.attempt['task_id']}: {why}")
        reader.read(results, output, into)

    def cancel(self) -> None:
        """Kills its tasks. It is no error if they have finished."""
        try:
            self._transport.json("POST", f"{self._path}/cancel", body={})
        except ApiError:
            if self.state() not in ("cancelling", "cancelled", "succeeded", "failed"):
                raise

    def delete(self) -> None:
        """Forgets a finished job, and frees the space of its files in the store."""
        self._transport.json("DELETE", self._path)

    def _select(self, index: int | None) -> Json:
        return {"task": "" if index is None else f"{self.name}-{index}"}

    def _warn_about_inputs(self, job: Json) -> None:
        for warning in job.get("input_warnings", []):
            warn(f"{self.name}: {warning}")

    def _successful_results(self, index: int | None) -> Results:
        while True:
            found = self._transport.json("GET", self._path, self._select(index))
            task = found.get("task")
            if task is None:
                raise HeadroomError(f"{self.name} has several tasks; name one with `index`")
            results = Results.of(task)
            is_current = task["state"] == "JOB_STATE_SUCCEEDED" or found["job"]["kind"] in RECURRING_KINDS
            if is_current and results and results[0].has_succeeded():
                return results[0]
            if task["state"] == "JOB_STATE_SUCCEEDED":
                raise HeadroomError(f"the results of {task['task_id']} have expired or were deleted")
            self.wait(index=index)

    def _tasks(self) -> Iterator[Json]:
        query = {**self._select(None), "page_size": 1000, "page": 0}
        while True:
            page = self._transport.json("GET", f"{self._path}/tasks", query)
            yield from page["tasks"]
            if not page["next_page"]:
                return
            query["page"] = page["next_page"]

    def _read_log(self, query: Json) -> str:
        text = io.BytesIO()
        self._transport.call("GET", f"{self._path}/logs", text, query)
        return text.getvalue().decode(errors="replace")

    def _failure(self, record: Json, job: Json) -> JobFailed:
        result = record.get("result", {})
        attempt = result.get("attempt")
        # A task that never started may have been stopped by its job's problem.
        problem = result.get("problem") or (not attempt and job.get("result", {}).get("problem"))
        message = f"{self.name} {'has failed' if record['state'] == 'JOB_STATE_FAILED' else 'was cancelled'}"
        if problem:
            message = f"{self.name} has failed: {problem}"
        elif attempt and (record["state"] == "JOB_STATE_FAILED" or attempt["state"] == "TASK_STATE_ERROR"):
            place = f" on {attempt['hostname']}" if attempt["hostname"] else ""
            how = attempt.get("description", "has failed")
            message = "; ".join(filter(None, [f"{attempt['task_id']}{place} {how}", attempt.get("advice")]))
            try:
                message += "\n" + self._read_log({"task": attempt["task_id"], "file": "stderr"})[-MAX_QUOTED_CHARS:]
            except HeadroomError:
                # A task that never started has no output.
                pass
        return JobFailed(result.get("exit_code", 1), message.rstrip())
