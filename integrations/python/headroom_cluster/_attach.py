"""Follows the calls of an executor from another process."""

from collections.abc import Iterator
from typing import Any

from ._client import Client
from ._errors import HeadroomError
from ._http import Json
from ._reader import Reader

POLL_S = 20


def attach(job: str | int, *, client: Client | None = None, output: bool = True) -> Iterator[Any]:
    """The values of the maps and calls that the executor of this job has not finished, in their order.

    It raises their exceptions as `Executor.map` does, and changes nothing: `Client().job(job).cancel()` ends the job.
    """
    reader = Reader((client or Client()).job(job), prints_output=output)
    news = reader.read(0, with_batches=True)
    if not news["batches"]:
        raise HeadroomError(f"{reader.job.name} has no calls: its executor has taken them, or a failover has lost them")
    return _values(reader, news)


def _values(reader: Reader, news: Json) -> Iterator[Any]:
    outcomes = {outcome["id"]: outcome for outcome in news["outcomes"]}
    for first, count in news["batches"]:
        for call_id in range(first, first + count):
            subject = f"call {call_id - first} of a map" if count > 1 else "a call"
            while call_id not in outcomes:
                # A version of 0 means that more outcomes wait.
                if not news["unfinished"] and (news["version"] or not news["epoch"]):
                    raise HeadroomError(f"{reader.job.name} lacks {subject}: its executor has taken or not sent it")
                news = reader.read(POLL_S)
                outcomes.update((outcome["id"], outcome) for outcome in news["outcomes"])
            (values, error), _ = reader.load(outcomes.pop(call_id), subject)
            yield from values
            if error is not None:
                raise error
