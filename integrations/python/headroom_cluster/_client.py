"""Submits jobs."""

import operator
import os
import uuid
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import IO
from urllib.parse import quote

from . import _glob, _sign_in
from ._errors import HeadroomError, Unreachable
from ._http import Json
from ._inputs import Inputs, send
from ._job import Job
from ._options import Options


@dataclass(frozen=True)
class Pool:
    """What the job of an `Executor` has besides its options."""

    away_s: float
    requirements: Json


class Client:
    """A cluster, as one person or token. Several threads may use it.

    `token` is the secret of `headroom token create`, and `ca` the file of `headroom ca`. What is left out comes from
    HEADROOM_ADDRESS, HEADROOM_CREDENTIAL and HEADROOM_CA, or else from `sign_in`, from `headroom join` or from the job
    that this process runs in.
    """

    def __init__(
        self, address: str | None = None, *, token: str | None = None, ca: str | os.PathLike[str] | None = None
    ) -> None:
        self._transport = _sign_in.connect(address, token, ca)
        # This finds the leader, and a wrong token, before any file is sent.
        try:
            self._transport.json("GET", "/v1/jobs", {"page_size": 1})
        except Unreachable as error:
            if address or self._transport.addresses != _sign_in.THIS_MACHINE:
                raise
            advice = "if the cluster is elsewhere, sign in with `python -m headroom_cluster sign-in`"
            raise Unreachable(f"{error}; {advice}") from None

    def job(self, name_or_number: str | int) -> Job:
        """A job that was submitted earlier, by any client."""
        found = self._transport.json("GET", f"/v1/jobs/{quote(str(name_or_number), safe='')}")
        if found["is_task"] and found["job"]["counts"]["total"] > 1:
            raise HeadroomError(f"{name_or_number} is a task; name its job, {found['job']['name']}, and use `index`")
        return Job(self._transport, found["job"])

    def cpus(self) -> float:
        """The CPUs of all nodes, whether idle or not."""
        return float(self._transport.json("GET", "/metrics/snapshot")["master/cpus_total"])

    def submit(
        self,
        command: str | Sequence[str],
        options: Options | None = None,
        *,
        name: str | None = None,
        outputs: Sequence[str] = (),
        optional_outputs: Sequence[str] = (),
        files: Mapping[str, IO[bytes]] | None = None,
        array: int | None = None,
        checkpoint: str | None = None,
    ) -> Job:
        """Queues a job, which goes on without this process.

        `command` is a line for the shell, or a program with its arguments. `outputs` are the paths that `Job.fetch`
        gets. A task fails if it does not write one of them, but may leave out `optional_outputs`. The tasks find
        `files` under their names. With `array`, that many tasks run, with HEADROOM_INDEX from 0.
        """
        options = options or Options()
        outputs = [outputs] if isinstance(outputs, str) else list(outputs)
        optional_outputs = [optional_outputs] if isinstance(optional_outputs, str) else list(optional_outputs)
        if array is not None:
            array = _task_count(array)
        with closing(Inputs(self._transport, options)) as inputs:
            return self._submit(
                command,
                options,
                inputs,
                name=name,
                outputs=outputs + optional_outputs,
                optional_outputs=optional_outputs,
                files=files,
                array=array,
                checkpoint=checkpoint,
            )

    def _only_lends(self) -> bool:
        return bool(self._transport.json("GET", "/v1/nodes").get("only_lends"))

    def _submit(
        self,
        command: str | Sequence[str],
        options: Options,
        inputs: Inputs,
        *,
        outputs: list[str],
        files: Mapping[str, IO[bytes]] | None,
        array: int | None,
        optional_outputs: Sequence[str] = (),
        name: str | None = None,
        checkpoint: str | None = None,
        pool: Pool | None = None,
    ) -> Job:
        if isinstance(command, str) and options.no_entrypoint is False:
            command = ["/bin/sh", "-c", command]
        uris = inputs.uris()
        for path, file in (files or {}).items():
            uris.append({"value": send(self._transport, file), "output_file": path, "extract": False})
        # A node removes the inputs that a task has not changed, except these. A glob is not meant to match inputs.
        keep = [str(PurePosixPath(path)) for path in outputs if not _glob.is_glob(path)]
        if checkpoint:
            keep.append(str(PurePosixPath(checkpoint)))
        uris = [{**uri, "quiet": True, "temporary": True, "keep": keep} for uri in uris]
        program = {"shell": command} if isinstance(command, str) else {"argv": list(command)}
        task: Json = {"command": {**program, "environment": dict(options.env), "uris": uris}}
        if options.image:
            task["container"] = {"image": {**inputs.image(), "replaces_entrypoint": bool(options.no_entrypoint)}}
        if inputs.requirements:
            task["command"]["requirements"] = {"file": inputs.requirements, **(pool.requirements if pool else {})}
        if options.max_time_s:
            task["max_completion_ms"] = round(options.max_time_s * 1000)
        cpus = 1 if options.cpus is None else options.cpus
        memory_mib = 512 if options.memory_mib is None else options.memory_mib
        described: Json = {
            "task": task,
            "wanted": {"resources": {"cpus": cpus, "memory_mib": memory_mib, "gpus": options.gpus}},
            "retries": options.retries,
        }
        if options.memory_mib is None:
            described["has_default_memory"] = True
        if array:
            described.update(first_index=0, last_index=array - 1, max_running=options.max_running or 0)
        if checkpoint:
            described["checkpoint"] = {"directory": checkpoint}
        job_description: Json = {"tasks": [described]}
        if secrets := options._secret_names():
            job_description["secrets"] = secrets
        if pool:
            described["is_pool"] = True
            job_description["lease_ms"] = round(min(pool.away_s, 3e9) * 1000)
        specification: Json = {
            "name": name or f"python-{uuid.uuid4().hex[:10]}",
            "request_id": str(uuid.uuid4()),
            "role": options.role,
            "accepts_revocable": options.is_revocable(),
            "only_revocable": options.is_revocable(),
            "outputs": outputs,
            "optional_outputs": list(optional_outputs),
            "job": job_description,
        }
        request: Json = {"specification": specification}
        if options._is_guaranteed() and self._only_lends():
            request["only_guaranteed"] = True
        job = Job(self._transport, self._transport.json("POST", "/v1/jobs", body=request))
        if not pool:
            job._warn_if_impossible()
        return job


def _task_count(array: int) -> int:
    try:
        count = operator.index(array)
    except TypeError:
        raise TypeError(
            f"array is the number of tasks, not {array!r}; with array=3, they have HEADROOM_INDEX 0, 1 and 2"
        ) from None
    if count < 1:
        raise ValueError(f"an array needs at least one task, not {array}")
    return count
