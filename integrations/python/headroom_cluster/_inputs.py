"""The files of this machine that `Options` name."""

import os
import shutil
import tempfile
import weakref
from contextlib import ExitStack
from pathlib import Path
from typing import IO

from . import _registry_login
from ._errors import HeadroomError, warn
from ._file_changes import Stamp, stamp_of
from ._folder import Folder, mode_for_node
from ._http import Json, Transport
from ._options import Options

FOLDER_ARCHIVE = ".headroom-folder.tar"
MAX_GUESSED_BYTES = 100 << 20
ARCHIVE_ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.zst")


class Inputs:
    """A snapshot, which is sent once for any number of jobs. `is_guessed`: its user has not named the directory."""

    def __init__(self, transport: Transport, options: Options, *, is_guessed: bool = False) -> None:
        self.directory = None if options.directory is None else Path(options.directory).resolve()
        # The path of that file in the sandbox.
        self.requirements: str | None = None
        # The paths of the directory that do not arrive, or arrive as links to what may not be there.
        self.left_out: list[Path] = []
        # The files as they were before they were read, by their paths in the sandbox.
        self.stamps: dict[Path, Stamp] = {}
        self._is_guessed = is_guessed
        self._transport = transport
        self._image = options.image or ""
        self._image_archive: IO[bytes] | None = None
        self._files: list[tuple[IO[bytes], Json]] = []
        self._sent: dict[IO[bytes], str] = {}
        self._open_files = ExitStack()
        weakref.finalize(self, self._open_files.close)
        try:
            self._read(options)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._open_files.close()

    def uris(self) -> list[Json]:
        return [{**uri, "value": self._send_once(file)} for file, uri in self._files]

    def image(self) -> Json:
        if self._image_archive:
            return {"reference": self._send_once(self._image_archive)}
        return {"reference": self._image, "login": _registry_login.for_image(self._image)}

    def is_sent(self) -> bool:
        return bool(self._sent)

    def mark_unsent(self) -> None:
        self._sent.clear()

    def _send_once(self, file: IO[bytes]) -> str:
        if file not in self._sent:
            self._sent[file] = send(self._transport, file)
        return self._sent[file]

    def _read(self, options: Options) -> None:
        uploads = _uploads(options)
        if options.requirements:
            self._add_requirements(Path(options.requirements), uploads)
        # Later files are unpacked over earlier ones.
        if options.directory is not None:
            folder = Folder(Path(options.directory), is_checkout=True)
            if self._is_guessed:
                folder.drop_hidden()
                own = [name for name, source in uploads.items() if source.resolve() == Path(options.directory, name)]
                folder.drop(lambda path: any(map(path.is_relative_to, own)))
                folder.check_size(MAX_GUESSED_BYTES)
            for note in folder.combine_with(lambda path: any(map(path.is_relative_to, uploads))):
                upload = f"{Path(options.directory, 'PATH').as_posix()}:PATH"
                warn(f"the directory {options.directory} {note}; Options(upload=['{upload}']) sends one")
            self.left_out = folder.left_out() + folder.links_out()
            self._add_folder(folder, Path())
        for name, source in uploads.items():
            mode = mode_for_node(source.stat().st_mode)
            if source.is_dir():
                self._add_folder(Folder(source, is_checkout=False), name)
            elif source.is_file():
                self.stamps[name] = stamp_of(source.stat())
                uri = {"output_file": name.as_posix(), "extract": False, "mode": mode}
                with source.open("rb") as content:
                    shutil.copyfileobj(content, self._add(uri))
            else:
                raise HeadroomError(f"cannot send {source}: it is not a regular file")
        if self._image.startswith(".") or os.path.isabs(self._image) or self._image.endswith(ARCHIVE_ENDINGS):
            self._image_archive = self._open_files.enter_context(open(self._image, "rb"))

    def _add_folder(self, folder: Folder, name: Path) -> None:
        self.stamps.update((name / path, stamp_of(status)) for path, status in folder.statuses().items())
        folder.pack(name, self._add({"output_file": FOLDER_ARCHIVE}))

    def _add_requirements(self, file: Path, uploads: dict[Path, Path]) -> None:
        """It is also uploaded by itself, because Git may ignore it."""
        if not file.is_file():
            raise HeadroomError(f"Options.requirements names {file}, which is no file")
        path = file.parent.resolve() / file.name
        root = self.directory or Path.cwd().resolve()
        name = path.relative_to(root) if path.is_relative_to(root) else Path(file.name)
        uploads.setdefault(name, file)
        if file.name == "uv.lock":
            uploads.setdefault(name.with_name("pyproject.toml"), file.with_name("pyproject.toml"))
        self.requirements = name.as_posix()

    def _add(self, uri: Json) -> IO[bytes]:
        file = self._open_files.enter_context(tempfile.TemporaryFile())
        self._files.append((file, uri))
        return file


def send(transport: Transport, file: IO[bytes]) -> str:
    return str(transport.json("POST", "/v1/inputs", body=file)["uri"])


def _uploads(options: Options) -> dict[Path, Path]:
    """The paths on this machine, by those in the sandbox."""
    uploads: dict[Path, Path] = {}
    for upload in [options.upload] if isinstance(options.upload, str | os.PathLike) else options.upload:
        source = Path(upload)
        name = Path("" if source.name == ".." else source.name)
        if ":" in os.path.splitdrive(upload)[1] and not source.exists():
            source, name = map(Path, os.fspath(upload).rsplit(":", 1))
            if name.anchor or not name.parts or ".." in name.parts:
                raise HeadroomError(f"cannot send {upload}: '{name}' is not a path inside the task's sandbox")
        if uploads.setdefault(name, source) != source:
            raise HeadroomError(
                f"{source} and {uploads[name]} are both '{name}' in the sandbox; write FILE:NAME for one"
            )
    return uploads
