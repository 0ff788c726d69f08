"""Follows a job, and gets its output and its results."""

import io
import os
import tempfile
import time
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Literal

from . import _files
from ._errors import ApiError, HeadroomError, JobFailed
from ._http import Json, Transport

FINAL_STATES = ("JOB_STATE_SUCCEEDED", "JOB_STATE_FAILED", "JOB_STATE_CANCELLED")
MAX_WAIT_S = 5.0
MAX_POLL_PAUSE_S = 1.0
# The node repeats an upload that has failed.
STORE_PROBLEM_TIMEOUT_S = 120
MAX_QUOTED_CHARS = 2000
MAX_QUOTED_NODES = 5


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
        answer = self._transport.json("GET", "/v1/why", {"subject": f"#{self.number}"})
        nodes = [f"{node['hostname']}: {node['reason']}" for node in answer["agents"][:MAX_QUOTED_NODES]]
        return "\n  ".join([answer["summary"], *nodes, *answer["hints"]])

    def wait(self, timeout: float | None = None, *, index: int | None = None) -> None:
        """Returns when it has succeeded. Raises `JobFailed`, or `TimeoutError` after `timeout` seconds."""
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        while True:
            wait_ms = round(max(min(deadline - time.monotonic(), MAX_WAIT_S), 0) * 1000)
            found = self._transport.json("GET", f"{self._path}/wait", {**self._select(index), "timeout_ms": wait_ms})
            record = found["job" if index is None else "task"]
            if record["state"] == "JOB_STATE_SUCCEEDED":
                return
            if record["state"] in FINAL_STATES:
                raise self._failure(record)
            if time.monotonic() >= deadline:
                raise TimeoutError(f"{self.name} has not finished within {timeout} s")
            # It may wait for ever, for example if it is too large for every node.
            if found["job"]["state"] == "JOB_STATE_WAITING" and not self._has_warned:
                self._has_warned = True
                warnings.warn(self.why(), stacklevel=2)

    def logs(self, stream: Literal["stdout", "stderr"] = "stdout", *, index: int | None = None) -> str:
        """What the latest attempt has written so far."""
        return self._read_log({**self._select(index), "file": stream})

    def fetch(self, directory: str | os.PathLike[str] = ".", *, index: int | None = None) -> list[Path]:
        """Copies the outputs of all tasks that have succeeded, and returns their paths.

        Those of a whole array go into a directory for each index. Files of the same names are replaced.
        """
        if not self._outputs:
            raise HeadroomError(f"{self.name} has no results; submit it with `outputs`")
        fetched = []
        for one in self._succeeded() if index is None else [index]:
            folder = Path(directory, "" if one == index else str(one))
            for output in self._outputs:
                with tempfile.TemporaryFile() as archive:
                    self.read_result(output, archive, index=one)
                    fetched += _files.unpack(archive, folder)
        return fetched

    def read_result(self, output: str, into: IO[bytes], *, index: int | None = None) -> None:
        """Waits until the store has one of the outputs, and writes it as a tar archive."""
        pause_s = 0.1
        healthy_at = time.monotonic()
        while True:
            task = self._transport.json("GET", self._path, self._select(index))["task"]
            attempt = (task["attempts"] or [{}])[-1]
            if attempt.get("has_stored_results"):
                break
            if task["state"] != "JOB_STATE_SUCCEEDED":
                self.wait(index=index)
            elif attempt.get("results_expire_ms", 0) < time.time() * 1000:
                raise HeadroomError(f"the results of {task['task_id']} have expired, or are another user's")
            if not attempt.get("store_problem"):
                healthy_at = time.monotonic()
            elif time.monotonic() - healthy_at > STORE_PROBLEM_TIMEOUT_S:
                raise HeadroomError(f"the results of {task['task_id']} are not stored: {attempt['store_problem']}")
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.5, MAX_POLL_PAUSE_S)
        self._transport.call("GET", f"{self._path}/result", into, {**self._select(index), "output": output})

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

    def _succeeded(self) -> Iterator[int | None]:
        query = {"states": "succeeded", "page_size": 1000, "page": 0}
        while True:
            page = self._transport.json("GET", f"{self._path}/tasks", query)
            if not page["tasks"] and not query["page"]:
                raise HeadroomError(f"no task of {self.name} has succeeded; `wait` says why")
            yield from (task.get("index") for task in page["tasks"])
            if not page["next_page"]:
                return
            query["page"] = page["next_page"]

    def _read_log(self, query: Json) -> str:
        text = io.BytesIO()
        self._transport.call("GET", f"{self._path}/logs", text, query)
        return text.getvalue().decode(errors="replace")

    def _failure(self, record: Json) -> JobFailed:
        result = record.get("result", {})
        attempt = result.get("attempt")
        message = f"{self.name} was cancelled"
        if attempt and (record["state"] == "JOB_STATE_FAILED" or attempt["state"] == "TASK_STATE_ERROR"):
            how = attempt["message"] or f"exit code {result['exit_code']}"
            message = f"{attempt['task_id']} has failed on {attempt['hostname']}: {how}"
            try:
                message += "\n" + self._read_log({"task": attempt["task_id"], "file": "stderr"})[-MAX_QUOTED_CHARS:]
            except HeadroomError:
                # A task that never started has no output.
                pass
        return JobFailed(result.get("exit_code", 1), message.rstrip())
