"""The files that the calls of an `Executor` write. `lent_servers/python_client.rs` starts the cluster."""

import contextlib
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any
from unittest import mock

from headroom_cluster import Client, Executor, HeadroomError, JobFailed, Options, attach
from headroom_cluster._reader import ObjectLost, Reader
from headroom_cluster._sandbox import Sandbox


def write(name: str, text: str, mode: str = "w") -> str:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    with open(name, mode) as file:
        file.write(text)
    return text


def shell(line: str) -> int:
    return subprocess.check_call(line, shell=True)


def count_up(name: str) -> None:
    before = Path(name).read_text() if os.path.exists(name) else ""
    write(name, before + os.urandom(4).hex())


def files() -> dict[str, str]:
    paths = (path for path in Path().rglob("*") if path.is_file() and not path.parts[0].startswith(".headroom-"))
    return {path.as_posix(): path.read_text() for path in paths}


def project(**named: Any) -> Executor:  # noqa: ANN401
    return Executor(Options(directory=".", **named), max_workers=1)


class CallFiles(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(contextlib.chdir(tempfile.mkdtemp(dir=Path.home())))

    def test_files_arrive_before_the_future_is_done(self) -> None:
        def write_and_raise() -> None:
            write("partial", "1")
            raise KeyError

        with Executor(2) as executor:
            executor.submit(write, "result.txt", "größe").result()
            self.assertEqual(files(), {"result.txt": "größe"})
            self.assertRaises(KeyError, executor.submit(write_and_raise).result)
            large = "x" * 3_000_000
            self.assertEqual(executor.submit(write, ".large", large).result(), large)
            names = [f"out/{number % 3}/{number}" for number in range(50)]
            list(executor.map(write, names, names, chunksize=4))
        expected = {"result.txt": "größe", "partial": "1", ".large": large, **{name: name for name in names}}
        self.assertEqual(files(), expected)

    def test_the_folder_ends_as_after_the_same_calls_here(self) -> None:
        lines = [
            "echo more >> log; mkdir empty; echo 'echo' > tool; chmod 755 tool; ln -s log latest",
            "echo again >> log; mv data moved; echo 3 >> moved/deep/b; rm gone; cp -p same other",
            "echo 4 > moved/deep/c; rm tool; mkdir tool; echo 5 > tool/inner; chmod 700 log",
            "rm -r moved/deep; echo 6 > moved/deep; ln -sf $PWD/same latest; echo temporary > scratch; rm scratch",
            *(f"echo {number} > moved/a" for number in range(10)),
        ]
        for number, name in enumerate(["log", "data/a", "data/deep/b", "gone", "same", "other"]):
            write(f"remote/{name}", str(number))
        shutil.copytree("remote", "local")
        with Executor(Options(directory="remote"), max_workers=1) as executor:
            for line in lines:
                executor.submit(shell, line).result()
                shell(f"cd local; {line}")
                shell("diff -r local remote")
        self.assertEqual(Path("remote/log").stat().st_mode & 0o777, 0o700)
        self.assertEqual(os.readlink("remote/latest"), "same")

    def test_caches_and_the_worker_s_own_files_stay_there(self) -> None:
        def use_caches() -> str:
            print(__import__("helper").__name__)
            write(os.path.expanduser("~/.cache/model"), "weights")
            return Path.home().joinpath(".netrc").read_text()

        write("helper.py", "")
        write(".netrc", "login")
        with project() as executor:
            self.assertEqual(executor.submit(use_caches).result(), "login")
            self.assertEqual(executor.submit(lambda: list(Path().rglob("*.py"))).result(), [Path("helper.py")])
            executor.submit(bytes, 1 << 20).result()
        self.assertEqual(sorted(os.listdir()), [".netrc", "helper.py"])

    def test_two_workers_may_replace_a_file_but_not_build_on_it(self) -> None:
        def cache() -> None:
            Path("marker").touch()
            if not Path("cache").exists():
                write("cache", "same")

        def log(text: str) -> None:
            shell(f"mkdir catboost_info; echo {text} > catboost_info/learn_error.tsv")
            write("lightning_logs/version_0/metrics.csv", text, "a")

        write("sent", "0")
        write("counted", "0")
        conflicts: dict[str, Callable[[], object]] = {
            "sent": lambda: write("sent", "x", "a"),
            "new": lambda: write("new", "x", "a"),
            "piped": lambda: shell("echo x >> piped"),
            "counted": lambda: count_up("counted"),
            "started": lambda: count_up("started"),
        }
        with project() as first, project() as second:
            for executor in (first, second):
                executor.submit(int).result()
            for executor, text in ((first, "1"), (second, "2")):
                executor.submit(write, "model", text).result()
                executor.submit(cache).result()
                executor.submit(log, text).result()
            for name, change in conflicts.items():
                first.submit(change).result()
                before = Path(name).read_text()
                with self.assertRaisesRegex(HeadroomError, f"^{name} was changed by two calls.*of its own") as raised:
                    second.submit(change).result()
                self.assertEqual(Path(name).read_text(), before)
                self.assertEqual(len(Path(str(raised.exception).split()[-1], name).read_text()), len(before))
        logs = {"lightning_logs/version_0/metrics.csv": "1", "lightning_logs/version_1/metrics.csv": "2"}
        expected = {"model": "2", "cache": "same", "catboost_info/learn_error.tsv": "2\n", **logs}
        self.assertEqual({name: files()[name] for name in expected}, expected)

    def test_what_only_the_caller_has_is_not_lost(self) -> None:
        def replace() -> None:
            # An import lists the working directory.
            importlib.invalidate_caches()
            importlib.util.find_spec("absent")
            write("before", "new")

        for name in ("before", "log", "model.pt", "edited", "removed"):
            write(name, "mine")
        with Executor(1) as executor:
            executor.submit(replace).result()
            resumed = executor.submit(lambda: os.path.exists("model.pt") or shell("echo new > model.pt"))
            self.assertRaisesRegex(HeadroomError, "^model.pt was not sent", resumed.result)
            self.assertRaisesRegex(HeadroomError, "^log was not sent", executor.submit(write, "log", "x", "a").result)
        with project() as executor:
            blocker = executor.submit(time.sleep, 600)
            futures: list[Future[Any]] = [executor.submit(write, "edited", "x"), executor.submit(os.remove, "removed")]
            while not blocker.running():
                time.sleep(0.1)
            write("edited", "mine, edited")
            write("removed", "mine, edited")
            blocker.cancel()
            for future in futures:
                self.assertRaisesRegex(HeadroomError, "was edited here", future.result)
        edited = dict.fromkeys(["edited", "removed"], "mine, edited")
        self.assertEqual(files(), {"before": "new", "log": "mine", "model.pt": "mine", **edited})

    def test_a_folder_that_only_seems_to_be_free_loses_no_file(self) -> None:
        def next_run() -> None:
            number = 0
            while os.path.exists(f"runs/{number}"):
                number += 1
            write(f"runs/{number}/score", "new")
            write("done", "")

        write("runs/0/score", "mine")
        with Executor(1) as executor:
            self.assertRaisesRegex(HeadroomError, "^runs/0/score was not sent", executor.submit(next_run).result)
        self.assertEqual(files(), {"runs/0/score": "mine"})
        with Executor(1) as executor, self.assertWarnsRegex(UserWarning, "such as runs/0/score; yours are in"):
            executor.submit(write, "runs/0/score", "new").result()
        self.assertEqual([it.read_text() for it in Path().glob(".headroom-earlier-*/runs/0/score")], ["mine"])

    def test_a_call_never_uses_a_file_as_it_was_before_an_earlier_call(self) -> None:
        def read() -> str:
            return Path("state").read_text()

        def search(pattern: str) -> list[str]:
            return sorted(it.name for it in Path("parts").glob(pattern))

        def archive(last_step: Callable[[], object]) -> None:
            shell("cp state archive")
            last_step()

        for name in ("state", "parts/a.txt", "claim"):
            write(name, "old")
        with project() as executor:
            executor.submit(shell, "echo -n new > state; touch parts/b.txt; mv claim mine; mkdir -m 700 own").result()
            self.assertEqual(executor.submit(read).result(), "new")
            self.assertEqual(executor.submit(search, "*.txt").result(), ["a.txt", "b.txt"])
            # The worker starts again, as after a preemption.
            self.assertRaises(JobFailed, executor.submit(lambda: write("crash", "x") and os.abort()).result)
            refused: dict[str, Future[Any]] = {
                "state was changed by an earlier call": executor.submit(read),
                "parts/b.txt was changed by an earlier call": executor.submit(search, "*.txt"),
                "claim was moved or removed by two calls": executor.submit(os.rename, "claim", "theirs"),
            }
            for name, future in refused.items():
                self.assertRaisesRegex(HeadroomError, f"^{name}", future.result)
            for last_step in (lambda: write("state", "emptied"), lambda: os.remove("state")):
                self.assertRaisesRegex(HeadroomError, "state was changed", executor.submit(archive, last_step).result)
            self.assertEqual(executor.submit(search, "a.*").result(), ["a.txt"])
        self.assertEqual(sorted(files()), ["mine", "parts/a.txt", "parts/b.txt", "state"])
        self.assertEqual(Path("own").stat().st_mode & 0o777, 0o700)

    def test_what_cannot_arrive_fails_its_call(self) -> None:
        outside = tempfile.mkdtemp(dir=Path.home())
        os.symlink(outside, "far")
        refused: dict[str, Callable[[], object]] = {
            r"\.\./up, which is outside": lambda: Path("../up").write_text(""),
            "far/file leads to .* outside": lambda: write("far/file", ""),
            "link out to /etc": lambda: os.symlink("/etc", "out"),
            "stdout, which is the name": lambda: write("stdout", ""),
            "huge is the largest, and at most 1024 MiB": lambda: shell("truncate -s 1025M huge"),
            "Permission denied: 'secret'": lambda: shell("echo > secret; chmod 0 secret"),
            "sleep 600` was still writing half": lambda: shell("sleep 600 > half &"),
        }
        with Executor(1) as executor, self.assertWarnsRegex(UserWarning, "was killed"):
            for message, function in refused.items():
                self.assertRaisesRegex(HeadroomError, message, executor.submit(function).result)
        self.assertEqual((files(), os.listdir(outside)), ({}, []))

    def test_a_call_that_is_repeated_writes_once(self) -> None:
        def append(name: str, fail: Callable[[], object]) -> None:
            write(name, "x", "a")
            if os.environ["HEADROOM_ATTEMPT"] == "1":
                fail()

        for name, fail in {"crash": os.abort, "raise": lambda: {0: 0}[1], "time": lambda: time.sleep(600)}.items():
            with Executor(Options(retries=1, max_time_s=8), max_workers=1, retry_on=KeyError, output=False) as executor:
                executor.submit(append, name, fail).result()
        load = Reader.load
        lost: list[int] = []

        def lose_first(reader: Reader, *arguments: Any) -> object:  # noqa: ANN401
            if not lost:
                lost.append(1)
                raise ObjectLost
            return load(reader, *arguments)

        with mock.patch.object(Reader, "load", lose_first), Executor(1) as executor:
            executor.submit(append, "lost", int).result()
            self.assertRaises(JobFailed, executor.submit(lambda: write("crashed", "x") and os.abort()).result)
        self.assertEqual(files(), dict.fromkeys(["crash", "raise", "time", "lost"], "x"))

    def test_attach_writes_the_files(self) -> None:
        program = (
            "import os, pathlib, time, headroom_cluster as h\n"
            "executor = h.Executor(1, name='writer')\n"
            "values = executor.map(lambda name: pathlib.Path(name).write_text(name), ['a', 'bb'])\n"
            "next(values)\n"
            "os._exit(0)"
        )
        subprocess.run([sys.executable, "-c", program], check=True)
        self.assertEqual(list(attach("writer")), [1, 2])
        self.assertEqual(files(), {"a": "a", "bb": "bb"})
        Client().job("writer").cancel()

    def test_changes_are_found_without_inotify_and_beyond_its_queue(self) -> None:
        write("data/old", "1")
        watched = Sandbox(".")
        with mock.patch("headroom_cluster._inotify.call_libc", return_value=-1):
            searched = Sandbox(".")
        for _ in range(int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())):
            os.mkdir("noise")
            os.rmdir("noise")
        write("data/old", "2")
        for sandbox in (watched, searched):
            self.assertEqual([change.path for change in sandbox.take_changes()], ["data/old"])
            self.assertEqual(sandbox.take_changes(), [])


unittest.main()
