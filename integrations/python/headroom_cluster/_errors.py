"""The exceptions of this package."""


class HeadroomError(Exception):
    """The base of the others."""


class Unreachable(HeadroomError):
    """No allocator has answered in time. Jobs that were submitted go on."""


class ApiError(HeadroomError):
    """The allocator has refused a call with this HTTP status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class JobFailed(HeadroomError):
    """A job or task has failed or was cancelled. The exit code is that of `headroom wait`."""

    def __init__(self, exit_code: int, message: str) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class RemoteTraceback(Exception):
    """The `__cause__` of an exception that a function has raised on a node."""
