"""The files of this machine that `Options` name."""

import os
import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import IO

from . import _registry_login
from ._errors import HeadroomError, warn
from ._folder import Folder, mode_for_node
from ._http import Json, Transport
from ._options import Options

FOLDER_ARCHIVE = ".headroom-folder.tar"
ARCHIVE_ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.zst")


class Inputs:
    """A snapshot, which is sent once for any number of jobs."""

    def __init__(self, transport: Transport, options: Options) -> None:
        self._transport = transport
        self._image = options.image or ""
        self._image_archive: IO[bytes] | None = None
        self._files: list[tuple[IO[bytes], Json]] = []
        self._sent: dict[IO[bytes], str] = {}
        self._open_files = ExitStack()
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
        # Later files are unpacked over earlier ones.
        if options.directory is not None:
            folder = Folder(Path(options.directory), is_checkout=True)
            for note in folder.combine_with(lambda path: any(map(path.is_relative_to, uploads))):
                warn(f"the directory {options.directory} {note}; Options(upload=['PATH:PATH']) sends one")
            folder.pack(Path(), self._add({"output_file": FOLDER_ARCHIVE}))
        for name, source in uploads.items():
            mode = mode_for_node(source.stat().st_mode)
            if source.is_dir():
                Folder(source, is_checkout=False).pack(name, self._add({"output_file": FOLDER_ARCHIVE}))
            elif source.is_file():
                uri = {"output_file": name.as_posix(), "extract": False, "mode": mode}
                with source.open("rb") as content:
                    shutil.copyfileobj(content, self._add(uri))
            else:
                raise HeadroomError(f"cannot send {source}: it is not a regular file")
        if self._image.startswith(".") or os.path.isabs(self._image) or self._image.endswith(ARCHIVE_ENDINGS):
            self._image_archive = self._open_files.enter_context(open(self._image, "rb"))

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
