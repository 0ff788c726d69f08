"""Where and with what the tasks of a job run."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal


@dataclass(frozen=True, kw_only=True)
class Options:
    """Each field means what the flag of `headroom run` with that name does. Sizes are those of one task."""

    cpus: float | None = None
    """`None`: 1, or 0.5 for the lent tasks of an `Executor`."""
    memory_mib: float | None = None
    """`None`: 512, and a lent task grows beyond that while its node can lend more."""
    gpus: float = 0
    revocable: bool | None = None
    """Whether it runs on lent resources. `None`: as HEADROOM_REVOCABLE says, or else if all nodes only lend."""
    image: str | None = None
    """Such as `python:3.12`, or the path of an archive of `docker save`."""
    no_entrypoint: bool | None = None
    """Whether the image's entrypoint is left out. `None`: only for a line for the shell."""
    directory: str | os.PathLike[str] | None = None
    """It is uploaded without what Git ignores, and the tasks run in it."""
    upload: Sequence[str | os.PathLike[str]] = ()
    """Further files and whole folders, each as `PATH` or `PATH:NAME`."""
    requirements: str | os.PathLike[str] | Literal[False] | None = None
    """A `requirements.txt`, `uv.lock` or `pyproject.toml`. `None`: an `Executor` takes that of its project."""
    env: Mapping[str, str] = field(default_factory=dict)
    secrets: Sequence[str] | None = None
    """Names of `headroom secret set`, which the tasks get as variables. `None`: those that HEADROOM_SECRETS lists."""
    role: str = "*"
    retries: int = 0
    """For failures. A preempted task starts again in any case."""
    max_running: int | None = None
    max_time_s: float | None = None
    """For an `Executor`, this is for each call."""

    def __post_init__(self) -> None:
        for name in ("cpus", "memory_mib", "gpus", "retries", "max_running", "max_time_s"):
            value = getattr(self, name)
            try:
                float(value or 0)
            except (TypeError, ValueError):
                raise TypeError(f"Options.{name} must be a number, not {value!r}") from None
        for name, value in dict(self.env).items():
            if not isinstance(value, str):
                raise TypeError(f"Options.env[{name!r}] must be a string, not {value!r}")
        if isinstance(self.secrets, str | Mapping):
            raise TypeError("Options.secrets is a list of names, such as ['HF_TOKEN']")
        if not isinstance(self.requirements or "", str | os.PathLike):
            raise TypeError(f"Options.requirements must be the path of a file, not {self.requirements!r}")

    def is_revocable(self) -> bool:
        if self.revocable is None:
            return os.environ.get("HEADROOM_REVOCABLE", "").lower() not in ("", "0", "f", "false", "n", "no", "off")
        return self.revocable

    def _secret_names(self) -> list[str]:
        if self.secrets is None:
            return os.environ.get("HEADROOM_SECRETS", "").replace(",", " ").split()
        return list(self.secrets)

    def _is_guaranteed(self) -> bool:
        """Whether its user has ruled out lent resources."""
        return not self.is_revocable() and (self.revocable is not None or bool(os.environ.get("HEADROOM_REVOCABLE")))
