"""Describes and submits the job whose tasks are an executor's workers."""

import dataclasses
import io
import json
import os
import sys
import zipfile
from collections.abc import Sequence
from functools import cached_property
from importlib import resources
from pathlib import Path

import cloudpickle

from ._client import Client, Pool
from ._destination import Destination
from ._errors import ApiError, HeadroomError
from ._file_versions import folder_lock
from ._inputs import Inputs
from ._job import Job
from ._options import Options
from ._project import find_project, holds_home, requirements_in, unsent_paths
from ._runner import LEFT_OUT_FILE
from ._shared_files import SharedFiles
from ._worker import RELAY_PACKAGES, STANDARD_LIBRARY

BUNDLE = ".headroom-worker.zip"
DEFAULT_PYTHON = ["python3"]
MAX_WORKERS = 10_000
WORKERS_WITHOUT_NODES = 16
# So that a node which lends less than a whole CPU gets a worker too. A lent task may use more than it requests.
LENT_CPUS = 0.5


class Workers:
    def __init__(
        self,
        client: Client,
        options: Options,
        *,
        python: Sequence[str],
        count: int | None,
        name: str | None,
        away_s: float,
    ) -> None:
        self._client = client
        self._python = list(python)
        self._count = count or options.max_running
        self._name = name
        self._away_s = away_s
        self._is_lent = options.is_revocable() or (not options._is_guaranteed() and client._only_lends())
        self._named = options
        self._options = options
        if options.cpus is None and self._is_lent:
            self._options = dataclasses.replace(options, cpus=LENT_CPUS)
        self._folder = "."
        # Those of the executor that this one replaces.
        self.earlier_files: SharedFiles | None = None

    @cached_property
    def count(self) -> int:
        """How many may run at once."""
        if self._count:
            return min(self._count, MAX_WORKERS)
        cpus = self._client.cpus()
        return min(max(int(cpus / float(self._named.cpus or 1)), 1), MAX_WORKERS) if cpus else WORKERS_WITHOUT_NODES

    @cached_property
    def inputs(self) -> Inputs:
        """The snapshot for all calls."""
        options = self._options
        if options.requirements is None and self._python == DEFAULT_PYTHON:
            try:
                if options.directory is None and (project := find_project()):
                    whole = dataclasses.replace(options, directory=project, requirements=requirements_in(project))
                    inputs = Inputs(self._client._transport, whole, is_guessed=True)
                    self._folder = Path.cwd().resolve().relative_to(project).as_posix()
                    return inputs
            except OSError as error:
                raise HeadroomError(
                    f"cannot read the project of the working directory: {error}; name that path in .gitignore, "
                    "or send no project with Options(requirements=False)"
                ) from error
            if options.directory is not None:
                options = dataclasses.replace(options, requirements=requirements_in(Path(options.directory)))
        return Inputs(self._client._transport, options)

    @cached_property
    def destination(self) -> Destination:
        """Where the files of the calls go."""
        root = self.inputs.directory or Path.cwd().resolve()
        destination = Destination(root, root / self._folder, self.inputs.stamps)
        with folder_lock:
            if self.earlier_files:
                destination.shared.inherit(self.earlier_files)
            if self.inputs.directory or not holds_home(root):
                destination.shared.watch_for_new_paths(self._folder)
        self.earlier_files = None
        return destination

    @cached_property
    def _left_out(self) -> list[Path]:
        """A worker has the folder in which calls start, even if nothing in it was sent."""
        paths = list(self.inputs.left_out)
        start = Path(self._folder)
        for folder in [*reversed(start.parents), start]:
            if self.inputs.directory and folder in paths:
                paths.remove(folder)
                paths += [folder / name for name in os.listdir(self.inputs.directory / folder)]
        return paths

    @cached_property
    def _unsent_paths(self) -> list[str]:
        return unsent_paths(self.inputs.directory, self._left_out)

    def start(self) -> Job:
        if self.inputs.is_sent():
            try:
                return self._submit()
            except ApiError as error:
                if error.status >= 500:
                    raise
            # The store drops files that no job has named for a while. Any other refusal comes again.
            self.inputs.mark_unsent()
        return self._submit()

    def _submit(self) -> Job:
        version = f"{sys.version_info.major}.{sys.version_info.minor}"
        is_named = bool(self._named.requirements)
        settings = {
            "python": version,
            "import_order": _import_order(self.inputs.directory),
            "folder": self._folder,
            "is_lent": self._is_lent,
            "is_sole_worker": self.count == 1,
            "requirements": self.inputs.requirements,
            "addresses": self._client._transport.addresses,
        }
        # The time limit is for each call.
        options = dataclasses.replace(self._options, max_time_s=None, max_running=None)
        return self._client._submit(
            [*self._python, BUNDLE, json.dumps(settings)],
            options,
            self.inputs,
            name=self._name,
            outputs=[],
            files={BUNDLE: _bundle(self._unsent_paths)},
            array=self.count,
            pool=Pool(self._away_s, {"python": version, "is_optional": not is_named}),
        )


def _import_order(directory: Path | None) -> list[str]:
    """The folders of the sandbox in the order of this process. They all come before the node's packages."""
    library = Path(os.__file__).parent.resolve()
    order = []
    for path in (Path(entry).resolve() for entry in sys.path):
        if path == library:
            order.append(STANDARD_LIBRARY)
        elif directory and path.is_relative_to(directory):
            order.append(path.relative_to(directory).as_posix())
    return list(dict.fromkeys([*order, STANDARD_LIBRARY, "."]))


def _bundle(unsent: list[str]) -> io.BytesIO:
    """So the node needs no package, and has the same versions of these."""
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as bundle:
        own = resources.files("headroom_cluster")
        # Without the time, equal bundles are one file in the store.
        bundle.writestr(zipfile.ZipInfo("__main__.py"), own.joinpath("_worker.py").read_bytes())
        bundle.writestr(zipfile.ZipInfo(f"headroom_cluster/{LEFT_OUT_FILE}"), json.dumps(unsent))
        # A call may have an executor of its own, and gets this package from its worker's bundle.
        bundled = own / RELAY_PACKAGES / "packaging"
        packaging = bundled if bundled.is_dir() else resources.files("packaging")
        packages = {
            "headroom_cluster": own,
            "cloudpickle": resources.files(cloudpickle),
            f"headroom_cluster/{RELAY_PACKAGES}/packaging": packaging,
        }
        for package, sources in packages.items():
            for source in sources.iterdir():
                if source.name.endswith(".py"):
                    bundle.writestr(zipfile.ZipInfo(f"{package}/{source.name}"), source.read_bytes())
    return file
