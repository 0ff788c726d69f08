"""What a worker does about the files of its sandbox, before and after each call."""

import os
from collections.abc import Callable, Mapping
from typing import IO

from ._catch_up import CatchUp
from ._errors import HeadroomError
from ._file_changes import Access, Accesses, Action, Change, Manifest, Reads
from ._frames import Kind
from ._http import Json
from ._sandbox import Sandbox, with_access

# After so many calls that have changed files, a worker leaves, and another one starts.
MAX_WRITING_CALLS = 100_000
NO_ACCESSES = Accesses()


class Refusal(Exception):
    """Neither the call's values nor its files reach the caller, who gets this manifest."""

    def __init__(self, manifest: Manifest) -> None:
        self.manifest = manifest


class CallFiles:
    """`download` returns the object with this URI, and `find_mapped_files` those that the runner has mapped."""

    def __init__(
        self, settings: Json, download: Callable[[str], IO[bytes]], find_mapped_files: Callable[[], set[str]]
    ) -> None:
        # The sandbox has changes that never reach the caller, on which no call may build.
        self.needs_new_sandbox = False
        # Git may ignore it.
        os.makedirs(settings["folder"], exist_ok=True)
        self._sandbox = Sandbox(settings["folder"])
        self._catch_up = CatchUp(self._sandbox, download)
        self._is_sole_worker = settings["is_sole_worker"]
        self._find_mapped_files = find_mapped_files
        self._mapped_files: set[str] = set()
        # The calls of a sole worker keep their order, so none runs until one that has lacked files can.
        self._awaits_files = False
        # The calls whose changes the sandbox has.
        self._writing_calls: set[int] = set()

    @property
    def left_out_log(self) -> list[tuple[str, str | None]]:
        return self._catch_up.left_out_log

    def prepare(self, call_id: int, shared_files: Json, dropped_outcomes: int) -> None:
        self._catch_up.apply(shared_files["revision"], shared_files["objects"])
        if self._awaits_files and not self._catch_up.is_at_limit:
            raise Refusal(Manifest([], lacks_files=True))
        # A call whose result was lost would find its own files.
        if call_id in self._writing_calls or self._catch_up.may_have_dropped_files(dropped_outcomes):
            self.needs_new_sandbox = True

    def check_reads(self) -> None:
        """Raises `Refusal` as soon as the running call has read a placeholder."""
        if path := self._catch_up.placeholders.first_read():
            raise self._refusal_for(path)

    def abandon(self) -> None:
        """For a call whose processes were killed."""
        try:
            self.needs_new_sandbox |= bool(self._sandbox.take_changes())
        except OSError:
            self.needs_new_sandbox = True

    def pack(
        self, call_id: int, kind: Kind, values: bytes | IO[bytes], accesses: Accesses, unfinished: Mapping[str, str]
    ) -> bytes | IO[bytes]:
        """Puts the call's files in front of its values, or raises `Refusal`.

        `unfinished`: the files that other processes were still writing, with their commands.
        """
        searches = self._catch_up.left_out_folders.take_searches(accesses)
        try:
            changes = [with_access(change, accesses) for change in self._take_changes(accesses)]
            if path := next((it.path for it in changes if it.path in unfinished), None):
                raise HeadroomError(
                    f"the call has returned while `{unfinished[path]}` was still writing {path}; "
                    "wait for that process in the call, or stop it there"
                )
            if used := self._catch_up.placeholders.used_by(changes):
                self.needs_new_sandbox = bool(changes)
                raise self._refusal_for(used)
            if changes:
                self._writing_calls.add(call_id)
                # The queue drops the outcome of a call that it retries.
                self.needs_new_sandbox = kind == Kind.RAISED_TO_RETRY or len(self._writing_calls) >= MAX_WRITING_CALLS
            reads = self._reads_of(changes, accesses, has_raised=kind != Kind.RETURNED)
            return self._sandbox.pack(changes, searches, reads, values)
        except (PermissionError, FileNotFoundError) as error:
            problem = f"a file of the call cannot be sent to the caller: {error}; leave it readable, or remove it"
        except HeadroomError as error:
            problem = str(error)
        self.needs_new_sandbox = True
        raise Refusal(Manifest([], problem))

    def _refusal_for(self, placeholder: str) -> Refusal:
        self._awaits_files = self._is_sole_worker
        return Refusal(self._catch_up.refusal_for(placeholder))

    def _take_changes(self, accesses: Accesses) -> list[Change]:
        mapped_before = self._mapped_files
        # The search takes longer than an empty call.
        if mapped_before or Access.MODIFIED in accesses.by_path.values() or self._sandbox.has_events():
            self._mapped_files = self._find_mapped_files()
        return self._sandbox.take_changes(mapped_before | self._mapped_files)

    def _reads_of(self, changes: list[Change], accesses: Accesses, *, has_raised: bool) -> Reads | None:
        if not (self._is_sole_worker and (changes or has_raised or accesses is not NO_ACCESSES)):
            return None
        paths = accesses.paths(Access.READ) + accesses.paths(Access.REMOVED)
        paths += [it.path for it in changes if it.access != Access.REPLACED and it.action != Action.MAKE_FOLDER]
        patterns = accesses.paths(Access.LISTED)
        return Reads(paths, patterns, accesses.has_started_program, has_raised, self._catch_up.revision)
