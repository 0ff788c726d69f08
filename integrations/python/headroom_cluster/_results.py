"""What a task has left, and whether the store has it."""

import time
from dataclasses import dataclass
from typing import IO

from ._errors import HeadroomError, warn
from ._http import Json, Transport

MAX_POLL_PAUSE_S = 1.0
# The node repeats an upload that has failed.
STORE_PROBLEM_TIMEOUT_S = 120
# The last success of such a job's task is its result, whatever has followed it.
RECURRING_KINDS = ("JOB_KIND_CRON", "JOB_KIND_SERVICE")
WHY_MISSING = {
    "absent": "the task has written nothing there",
    "refused": "the store has refused it; `headroom job fetch` copies it from its node",
    "lost": "it is lost; run the task again with `headroom job retry`",
    "deleted": "it was deleted",
    "expired": "it has expired",
}


class UploadDelayed(HeadroomError):
    """A node cannot upload a result now, and goes on trying."""


@dataclass(frozen=True)
class Results:
    """Those of one attempt."""

    attempt: Json
    states: dict[str, str] | None = None
    """By output. `None`: the attempt has no record of its results."""
    warning: str = ""

    @staticmethod
    def of(task: Json) -> "list[Results]":
        """The first are those to fetch."""
        found = []
        for entry in task.get("results", []):
            states = {it["output"]: str(it["state"]).removeprefix("RESULT_STATE_").lower() for it in entry["outputs"]}
            found.append(Results(entry["attempt"], states, entry["warning"]))
        last = task["attempts"][-1:]
        return found or [
            Results(it) for it in last if "finished_ms" in it and (it["container_id"] or "started_ms" in it)
        ]

    def has_succeeded(self) -> bool:
        return bool(self.attempt["state"] == "TASK_STATE_FINISHED")

    def state(self, output: str) -> str:
        if self.states is not None:
            return self.states.get(output, "absent")
        if any(file["output"] == output for file in self.attempt["stored_results"]):
            return "stored"
        if self.attempt.get("results_expire_ms", 0) < time.time() * 1000:
            return "expired"
        return "absent" if self.attempt["has_stored_results"] else "due"


class ResultReader:
    """Reads results of one job from the store. They share one timeout, so that many tasks do not multiply it."""

    def __init__(self, transport: Transport, job_path: str) -> None:
        self._transport = transport
        self._path = job_path
        self._deadline = time.monotonic() + STORE_PROBLEM_TIMEOUT_S

    def wait_for_upload(self, results: Results, output: str) -> Results:
        """Returns those of the same attempt, once `output` is not due any more."""
        pause_s = 0.1
        has_warned = False
        while results.state(output) == "due":
            results = self._refresh(results)
            if results.state(output) != "due":
                break
            if time.monotonic() > self._deadline:
                attempt = results.attempt
                delay = f"{attempt['hostname']} has not uploaded the results of {attempt['task_id']}"
                if attempt["store_problem"]:
                    raise UploadDelayed(f"{delay}: {attempt['store_problem']}")
                if not results.has_succeeded():
                    raise UploadDelayed(delay)
                if not has_warned:
                    has_warned = True
                    warn(f"{delay}; still waiting")
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.5, MAX_POLL_PAUSE_S)
        return results

    def read(self, results: Results, output: str, into: IO[bytes]) -> None:
        query = {"task": results.attempt["task_id"], "output": output}
        if results.states is not None:
            query["start_id"] = results.attempt["start_id"]
        self._transport.call("GET", f"{self._path}/result", into, query)

    def _refresh(self, results: Results) -> Results:
        task_id = results.attempt["task_id"]
        for newer in Results.of(self._transport.json("GET", self._path, {"task": task_id})["task"]):
            if newer.attempt["start_id"] == results.attempt["start_id"]:
                return newer
        raise HeadroomError(f"{task_id} has started again; fetch its results when it has finished")


def why_missing(results: Results, output: str) -> str | None:
    """`None`: the store has it."""
    state = results.state(output)
    if state == "stored":
        return None
    why = WHY_MISSING.get(state, f"it is {state}")
    problem = results.attempt["store_problem"]
    return f"{why} ({problem})" if problem and state in ("refused", "lost") else why
