"""Follows the calls of an executor from another process."""

from collections.abc import Iterator
from typing import Any

from ._client import Client
from ._errors import HeadroomError, warn
from ._http import Json
from ._reader import Outcome, Reader

POLL_S = 20


def attach(
    job: str | int, *, client: Client | None = None, output: bool = True, return_exceptions: bool = False
) -> Iterator[Any]:
    """The values of the maps and calls that the executor of this job has not read to their end, in their order.

    It raises the first exception as `Executor.map` does. With `return_exceptions`, it yields each in its place and goes
    on. It changes nothing: `Client().job(job).cancel()` ends the job.
    """
    reader = Reader((client or Client()).job(job), prints_output=output)
    news = reader.read(0, with_batches=True)
    if not news["batches"]:
        raise HeadroomError(f"{reader.job.name} has no calls: its executor has taken them, or a failover has lost them")
    if taken := sum(news["batches"][-1]) - 1 - sum(count for _, count in news["batches"]):
        warn(f"{taken} calls of {reader.job.name} are left out: its executor has taken or cancelled them")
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
    for first, count in news["batches"]:
        for call_id in range(first, first + count):
            subject = f"call {call_id - first} of a map" if count > 1 else "a call"
            # A version of 0 means that more outcomes wait.
            while call_id not in outcomes and (news["unfinished"] or news["epoch"] and not news["version"]):
                news = reader.read(POLL_S)
                outcomes.update((outcome["id"], outcome) for outcome in news["outcomes"])
            if call_id in outcomes:
                yield reader.load(outcomes.pop(call_id), subject)[0]
            else:
                yield [], HeadroomError(f"{reader.job.name} lacks {subject}: its executor has taken or not sent it")
