"""Follows the calls of an executor from another process."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ._client import Client
from ._destination import Destination, FilesLacked
from ._errors import HeadroomError
from ._http import Json
from ._reader import ObjectLost, Outcome, Reader

POLL_S = 20


def attach(
    job: str | int, *, client: Client | None = None, output: bool = True, return_exceptions: bool = False
) -> Iterator[Any]:
    """The values of this job's maps and calls, in their order.

    It raises the first exception as `Executor.map` does. A call whose value the executor has taken counts as one. With
    `return_exceptions`, it yields each in its place and goes on.

    The files of the calls go to the working directory. The job stays as it is: `Client().job(job).cancel()` ends it.
    """
    here = Path.cwd().resolve()
    reader = Reader((client or Client()).job(job), Destination(here, here, sent=None), prints_output=output)
    news = reader.read(0, with_batches=True)
    if not news["batches"]:
        raise HeadroomError(f"{reader.job.name} has no calls: its executor has taken them, or a failover has lost them")
    return _values(_outcomes(reader, news), return_exceptions=return_exceptions)


def _values(outcomes: Iterator[Outcome], *, return_exceptions: bool) -> Iterator[Any]:
    for values, error in outcomes:
        yield from values
        if error is None:
            continue
        if not return_exceptions:
            raise error
        yield error


def _outcomes(reader: Reader, news: Json) -> Iterator[Outcome]:
    outcomes = {outcome["id"]: outcome for outcome in news["outcomes"]}
    last_id = news.get("last_id", 0)
    next_id = 1
    for first, count in news["batches"]:
        yield from _taken(reader, range(next_id, first))
        next_id = first + count
        for call_id in range(first, first + count):
            subject = f"call {call_id - first} of a map" if count > 1 else "a call"
            # A version of 0 means that more outcomes wait.
            while call_id not in outcomes and (news["unfinished"] or news["epoch"] and not news["version"]):
                news = reader.read(POLL_S)
                outcomes.update((outcome["id"], outcome) for outcome in news["outcomes"])
            if call_id in outcomes:
                yield _load(reader, outcomes.pop(call_id), subject)
            else:
                yield [], HeadroomError(f"{reader.job.name} lacks {subject}: its executor has taken or not sent it")
    yield from _taken(reader, range(next_id, last_id + 1))


def _load(reader: Reader, outcome: Json, subject: str) -> Outcome:
    try:
        return reader.load(outcome, subject, submitted_ns=0)[0]
    except (ObjectLost, FilesLacked) as error:
        return [], error


def _taken(reader: Reader, call_ids: range) -> Iterator[Outcome]:
    for call_id in call_ids:
        problem = f"{reader.job.name} lacks call {call_id}: its executor has taken or cancelled it"
        yield [], HeadroomError(f"{problem}; return_exceptions=True yields the other values in their places")
