"""Runs jobs and Python functions on a Headroom cluster."""

from ._attach import attach
from ._calls import CallFuture
from ._client import Client
from ._errors import ApiError, HeadroomError, IncompleteLog, IncompleteResults, JobFailed, RemoteTraceback, Unreachable
from ._executor import Executor
from ._job import Job
from ._options import Options
from ._sign_in import sign_in

__all__ = [
    "ApiError",
    "CallFuture",
    "Client",
    "Executor",
    "HeadroomError",
    "IncompleteLog",
    "IncompleteResults",
    "Job",
    "JobFailed",
    "Options",
    "RemoteTraceback",
    "Unreachable",
    "attach",
    "sign_in",
]
