"""Several sandboxes and their caller's folder against one local folder, under seeded commands. It needs no cluster."""

import contextlib
import io
import os
import random
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from typing import IO
from unittest import mock

from headroom_cluster._catch_up import CatchUp
from headroom_cluster._destination import Destination
from headroom_cluster._file_changes import Searches, stamp_of
from headroom_cluster._sandbox import Sandbox
from headroom_cluster._shared_files import Revision

NAMES = ["a", "b", "d", "d/a", "d/e", "d/e/a", "f", "f/a"]
COMMANDS = [
    "echo {number} > {0}",
    "echo {number} >> {0}",
    "mkdir -p {0}",
    "rm -r {0}",
    "mv -T {0} {1}",
    # A copy into itself depends on the order of a listing.
    "case {1} in {0}/*) ;; *) cp -rT {0} {1};; esac",
    "test -f {0} && chmod u+x {0}",
    "ln -sfn a link",
    "rm link",
    "test -d d && mv -T d g && ln -s g d",
]


def tree(root: Path) -> dict[str, object]:
    def describe(path: Path) -> object:
        if path.is_symlink():
            return os.readlink(path)
        return None if path.is_dir() else (path.read_text(), path.stat().st_mode & 0o100)

    return {path.relative_to(root).as_posix(): describe(path) for path in root.rglob("*")}


def file_times(root: Path) -> dict[Path, int]:
    files = (path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    return {path.relative_to(root): path.stat().st_mtime_ns for path in files}


def shell(line: str, folder: Path) -> None:
    subprocess.run(line, shell=True, cwd=folder, stderr=subprocess.DEVNULL, check=False)


class Worker:
    def __init__(self, project: Path) -> None:
        self.folder = Path(shutil.copytree(project, Path(tempfile.mkdtemp(dir=project.parent), "sandbox")))
        self.downloaded_bytes = 0
        self._revision = Revision()
        with contextlib.chdir(self.folder):
            self._sandbox = Sandbox(".")
        self.catch_up_state = CatchUp(self._sandbox, self._download)

    def _download(self, uri: str) -> IO[bytes]:
        spooled = next(it for it in self._revision.objects if it.sha256 == uri)
        self.downloaded_bytes += spooled.size
        return spooled.open()

    def catch_up(self, revision: Revision) -> None:
        self._revision = revision
        with contextlib.chdir(self.folder):
            self.catch_up_state.apply(revision.number, [it.sha256 for it in revision.objects])

    def call(self, line: str) -> IO[bytes]:
        shell(line, self.folder)
        with contextlib.chdir(self.folder):
            changes = self._sandbox.take_changes()
            result = self._sandbox.pack(changes, Searches(), None, b"")
        return io.BytesIO(result) if isinstance(result, bytes) else result


class SharedFiles(unittest.TestCase):
    def start(self) -> None:
        base = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.project = base / "project"
        shell("mkdir -p project/d; echo sent > project/a; echo sent > project/d/a", base)
        self.local = Path(shutil.copytree(self.project, base / "local"))
        self.caller = Path(shutil.copytree(self.project, base / "caller"))
        sent = {path.relative_to(self.caller): stamp_of(path.lstat()) for path in self.caller.rglob("*")}
        self.destination = Destination(self.caller, self.caller, sent)
        self.destination.shared.watch_for_new_paths(".")

    def receive(self, result: IO[bytes], context: str = "") -> None:
        result.seek(0)
        self.assertIsNone(self.destination.receive(result, time.time_ns()), context)

    def run_seed(self, seed: int) -> None:
        self.start()
        choices = random.Random(seed)
        workers = [Worker(self.project) for _ in range(3)]
        lines: list[str] = []
        for number in range(25):
            at = choices.randrange(len(workers))
            if choices.random() < 0.2:
                workers[at] = Worker(self.project)
            worker = workers[at]
            worker.catch_up(self.destination.shared.current_revision())
            self.assertEqual(tree(worker.folder), tree(self.local), f"seed {seed}: {lines}")
            # The caller receives the first result only when the worker has made further calls.
            results = []
            for _ in range(choices.randint(1, 3)):
                lines.append(choices.choice(COMMANDS).format(*choices.sample(NAMES, 2), number=number))
                results.append(worker.call(lines[-1]))
                shell(lines[-1], self.local)
            for result in results:
                self.receive(result, f"seed {seed}: {lines}")
                worker.catch_up(self.destination.shared.current_revision())
                self.assertEqual(tree(worker.folder), tree(self.local), f"seed {seed}: {lines}")
            self.assertEqual(tree(self.caller), tree(self.local), f"seed {seed}: {lines}")
            self.assertEqual(file_times(self.caller), file_times(worker.folder), f"seed {seed}: {lines}")

    def test_each_call_finds_the_folder_as_on_one_machine(self) -> None:
        for seed in range(8):
            self.run_seed(seed)

    def test_the_same_holds_without_inotify(self) -> None:
        with mock.patch("headroom_cluster._inotify.call_libc", return_value=-1):
            self.run_seed(100)

    def test_the_comparison_notices_a_worker_that_takes_back_its_own_change(self) -> None:
        with mock.patch.object(Sandbox, "has_newer_change", return_value=False), self.assertRaises(AssertionError):
            for seed in range(8):
                self.run_seed(seed)

    def test_workers_follow_the_caller_s_edits_but_get_no_secret(self) -> None:
        self.start()
        worker = Worker(self.project)
        self.receive(worker.call("mkdir cache linked; touch cache/x linked/x edited .env"))
        worker.catch_up(self.destination.shared.current_revision())
        shell("mv cache moved; echo mine > edited; echo secret > .env; echo secret > log", self.caller)
        shell("mv linked ..; ln -s ../linked linked; echo secret > linked/x", self.caller)
        result = worker.call("echo more >> log")
        self.assertIn("log was not sent", str(self.destination.receive(result, time.time_ns())))
        worker.catch_up(self.destination.shared.current_revision())
        self.assertEqual(tree(worker.folder), tree(self.project) | {"edited": ("mine\n", 0), "moved": None})
        self.assertEqual(dict(worker.catch_up_state.left_out_log), {"moved": "moved/", "log": "log"})
        self.receive(worker.call("echo more >> edited"))
        self.assertEqual((self.caller / "edited").read_text(), "mine\nmore\n")

    def test_the_newest_folder_is_the_same_everywhere(self) -> None:
        self.start()
        writer = Worker(self.project)
        self.receive(writer.call("mkdir -p runs/a runs/b runs/c; touch runs/a/x runs/c/x; touch -d 2001-01-01 runs/?"))
        reader = Worker(self.project)
        reader.catch_up(self.destination.shared.current_revision())
        self.receive(writer.call("touch runs/a/y runs/c/y; touch -d 2003-01-01 runs/a; touch -d 2002-01-01 runs/c"))
        reader.catch_up(self.destination.shared.current_revision())
        for folder in (self.caller, reader.folder):
            self.assertEqual([it.name for it in sorted(folder.glob("runs/*"), key=os.path.getmtime)], ["b", "c", "a"])

    def test_a_submission_looks_only_at_what_has_changed(self) -> None:
        self.start()
        worker = Worker(self.project)
        self.receive(worker.call("mkdir out; for name in $(seq 500); do touch out/$name; done"))
        self.destination.shared.current_revision()
        self.receive(worker.call("touch out/last"))
        with mock.patch.object(Path, "lstat", autospec=True, side_effect=os.lstat) as lstat:
            self.destination.shared.current_revision()
        self.assertLess(lstat.call_count, 20)

    def test_a_worker_downloads_each_file_only_a_few_times(self) -> None:
        self.start()
        writer = Worker(self.project)
        reader = Worker(self.project)
        for number in range(200):
            self.receive(writer.call(f"head -c 10000 /dev/urandom > part{number}"))
            revision = self.destination.shared.current_revision()
            reader.catch_up(revision)
            self.assertLessEqual(len(revision.objects), 16)
        self.assertLess(reader.downloaded_bytes, 8 * 200 * 10_000)


unittest.main()
