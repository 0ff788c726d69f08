"""The exceptions and warnings of this package."""

import errno
import inspect
import warnings
from pathlib import Path
from typing import Any


class HeadroomError(Exception):
    """The base of the others."""


class Unreachable(HeadroomError):
    """No allocator has answered in time. Jobs that were submitted go on."""


class ApiError(HeadroomError):
    """The allocator has refused a call with this HTTP status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.status, str(self))


class JobFailed(HeadroomError):
    """A job or task has failed or was cancelled. The exit code is that of `headroom wait`."""

    def __init__(self, exit_code: int, message: str) -> None:
        super().__init__(message)
        self.exit_code = exit_code

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.exit_code, str(self))


class IncompleteResults(HeadroomError):
    """`Job.fetch` has copied the files in `fetched`. `missing` has a sentence for each result that it has not."""

    def __init__(self, message: str, fetched: list[Path], missing: list[str]) -> None:
        super().__init__(message)
        self.fetched = fetched
        self.missing = missing
        # The IDs of tasks and of their successful attempts, if the cluster may repeat those.
        self._unstored_successes: list[tuple[str, str]] = []

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (str(self), self.fetched, self.missing)


class IncompleteLog(HeadroomError):
    """`Job.logs` could read only `text`, which lacks `missing_bytes` of the output."""

    def __init__(self, message: str, text: str, missing_bytes: int) -> None:
        super().__init__(message)
        self.text = text
        self.missing_bytes = missing_bytes

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (str(self), self.text, self.missing_bytes)


class RemoteTraceback(Exception):
    """The `__cause__` of an exception that a function has raised on a node."""


def is_disk_full(error: BaseException) -> bool:
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)


def warn(message: str) -> None:
    """The warning names the line that has called this package."""
    level = 1
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__name__", "").startswith("headroom_cluster."):
        frame = frame.f_back
        level += 1
    if frame and frame.f_globals.get("__name__") == "threading":
        # In a thread of this package, there is no such line.
        warnings.warn_explicit(message, UserWarning, "headroom_cluster", 0)
    else:
        warnings.warn(message, stacklevel=level)
