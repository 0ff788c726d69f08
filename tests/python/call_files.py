"""The files that the calls of an `Executor` write. `lent_servers/python_client.rs` starts the cluster."""

import contextlib
import fcntl
import functools
import glob
import importlib.util
import mmap
import os
import pwd
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from pathlib import Path
from typing import Any
from unittest import mock

import headroom_cluster.joblib  # noqa: F401
import joblib
from headroom_cluster import Client, Executor, HeadroomError, JobFailed, Options, attach
from headroom_cluster._calls import Calls
from headroom_cluster._reader import ObjectLost, Reader
from headroom_cluster._sandbox import Sandbox
from headroom_cluster._shared_files import Revision, SharedFiles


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


def restart_worker(executor: Executor) -> None:
    """As after a preemption."""
    with contextlib.suppress(JobFailed):
        executor.submit(lambda: os._exit(1)).result()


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
            write(pwd.getpwuid(os.getuid()).pw_dir + "/known_hosts", "as ssh finds the home")
            return Path.home().joinpath(".netrc").read_text()

        write("helper.py", "")
        write(".netrc", "login")
        with project(upload=[".netrc"]) as executor:
            self.assertEqual(executor.submit(use_caches).result(), "login")
            self.assertEqual(executor.submit(lambda: list(Path().rglob("*.py"))).result(), [Path("helper.py")])
            listed = set(executor.submit(os.listdir).result())
            self.assertEqual(listed - {"__pycache__"}, {".netrc", "helper.py"})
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
                with self.assertRaisesRegex(HeadroomError, f"^{name} (was not sent|is another version)") as raised:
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

        for name in ("before", "log", "model.pt", "protected", "edited", "removed"):
            write(name, "mine")
        os.chmod("protected", 0o444)
        with Executor(1) as executor:
            executor.submit(replace).result()
            replaced = executor.submit(write, "protected", "x")
            self.assertRaisesRegex(HeadroomError, "^protected is read-only", replaced.result)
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
        self.assertEqual(
            files(), {"before": "new", **dict.fromkeys(["log", "model.pt", "protected"], "mine"), **edited}
        )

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
        (rules,) = Path().glob(".headroom-earlier-*/.gitignore")
        rules.unlink()
        with project() as executor:
            self.assertEqual(executor.submit(glob.glob, ".*/runs/0/score").result(), [])

    def test_a_worker_that_starts_again_has_the_files_of_earlier_calls(self) -> None:
        for name in ("state", "parts/a", "claim"):
            write(name, "old")
        with project() as executor:
            executor.submit(shell, "echo -n new > state; touch parts/b; mv claim mine; mkdir -m 700 own").result()
            restart_worker(executor)
            self.assertRaises(FileNotFoundError, executor.submit(os.rename, "claim", "theirs").result)
            executor.submit(shell, "cp state stdout; echo -n parts/* >> state").result()
            # The queued calls get the files too.
            futures = [executor.submit(shell, f"echo -n {number} >> log") for number in range(3)]
            futures.append(executor.submit(lambda: os.path.exists("log") and os._exit(1)))
            futures += [executor.submit(shell, f"echo -n {number} >> log; cp log copy") for number in range(3, 6)]
            self.assertEqual([not future.exception() for future in futures], [True] * 3 + [False] + [True] * 3)
        logs = {"log": "012345", "copy": "012345", "state": "newparts/a parts/b", "stdout": "new"}
        self.assertEqual(files(), {"mine": "old", "parts/a": "old", "parts/b": "", **logs})
        self.assertEqual(Path("own").stat().st_mode & 0o777, 0o700)

    def test_a_call_runs_again_if_its_worker_has_started_before_the_caller_passed_a_file_on(self) -> None:
        write("state", "old")
        with project() as executor:
            executor.submit(int).result()
            with mock.patch.object(Calls, "_has_files_to_share", return_value=False):
                executor.submit(time.sleep, 2)
                executor.submit(write, "state", "new")
                executor.submit(lambda: os._exit(1))
                read = executor.submit(subprocess.check_output, ["cat", "state"])
                self.assertEqual(read.result(), b"new")

    def test_a_second_map_reads_the_files_of_the_first_on_any_worker(self) -> None:
        def produce(number: int) -> str:
            write(f"parts/{number}", str(number))
            time.sleep(0.3)
            return os.environ["HEADROOM_INDEX"]

        def cache() -> None:
            if not os.path.exists("cache"):
                write("cache", "filled")

        with Executor(3) as executor:
            while len(set(executor.map(produce, range(9)))) < 2:
                pass
            merged = executor.map(lambda _: subprocess.check_output("sleep 0.3; cat parts/*", shell=True), range(9))
            self.assertEqual(set(merged), {b"012345678"})
            for _ in range(6):
                executor.submit(cache).result()
                os.remove("cache")

    def test_a_large_file_is_passed_on_once_a_call_has_lacked_it(self) -> None:
        readers: dict[str, Callable[[], int]] = {
            "open": lambda: Path("out/large").read_text().count("x"),
            "pipe": lambda: int(subprocess.check_output("cat out/large | tr -cd x | wc -c", shell=True)),
            "copy": lambda: int(subprocess.check_output("cp out/large copy; tr -cd x < copy | wc -c", shell=True)),
            "crash": lambda: len(Path("out/large").read_text().strip("\0")) or os.abort(),
        }
        movers = ["mv out moved", "mkdir moved; ln out/large moved; rm -f out/large"]
        calls = readers | {line: functools.partial(shell, line) for line in movers}
        for name, call in calls.items():
            self.setUp()
            with self.subTest(name), mock.patch("headroom_cluster._shared_files.MAX_UNASKED_BYTES", 1000):
                with Executor(2, output=False) as executor:
                    executor.submit(write, "out/large", "x" * 5000).result()
                    restart_worker(executor)
                    self.assertEqual(executor.submit(os.path.getsize, "out/large").result(), 5000)
                    value = executor.submit(call).result()
                self.assertEqual(value if name in readers else files()["moved/large"].count("x"), 5000)
        with mock.patch("headroom_cluster._shared_files.MAX_UNASKED_BYTES", 1000), Executor(2) as executor:
            executor.submit(write, "model.pt", "x" * 5000).result()
            restart_worker(executor)
            executor.submit(os.chmod, "model.pt", 0o600).result()
        self.assertEqual(files()["model.pt"], "x" * 5000)
        limits = mock.patch.multiple("headroom_cluster._shared_files", MAX_UNASKED_BYTES=1000, MAX_SHARED_BYTES=1000)
        with limits, Executor(1) as executor:
            executor.submit(write, "larger", "x" * 5000).result()
            restart_worker(executor)
            self.assertRaisesRegex(HeadroomError, "needs larger", executor.submit(Path("larger").read_text).result)
            executor.submit(write, "larger", "replaced").result()
        self.assertEqual(files()["larger"], "replaced")

    def test_a_call_may_write_to_a_folder_that_was_not_sent(self) -> None:
        os.mkdir("empty")
        write("full/earlier", "")
        with Executor(1) as executor:
            executor.submit(shell, "echo -n a > empty/a").result()
            executor.submit(Path("full/b").write_text, "b").result()
            self.assertRaises(FileNotFoundError, executor.submit(Path("absent/c").write_text, "c").result)
        self.assertEqual(files(), {"empty/a": "a", "full/b": "b", "full/earlier": ""})

    def test_a_call_may_write_to_a_folder_that_the_caller_makes_later(self) -> None:
        write("sent/file", "")
        with project() as executor:
            executor.submit(int).result()
            for folder in ("first", "sent/second/deep", "first/third"):
                os.makedirs(folder)
                executor.submit(shell, f"echo -n a > {folder}/a").result()
            write("run/settings", "")
            for _ in range(2):
                self.assertRaisesRegex(HeadroomError, "such as run;", executor.submit(glob.glob, "run/*").result)
                restart_worker(executor)
            executor.submit(Path("run/b").write_text, "b").result()
            write("gone/file", "")
            executor.submit(int).result()
            shutil.rmtree("gone")
            self.assertEqual(executor.submit(glob.glob, "gone/*").result(), [])
        written = dict.fromkeys(["first/a", "sent/second/deep/a", "first/third/a"], "a")
        self.assertEqual(files(), {**written, "run/b": "b", "run/settings": "", "sent/file": ""})

    def test_a_search_fails_where_the_caller_has_added_a_file(self) -> None:
        with Executor(1) as executor:
            list(executor.map(write, ["out/0.txt", "out/1.txt", "out/log"], "abc"))
            os.rename("out/1.txt", "out/best.txt")
            search = executor.submit(glob.glob, "out/*.txt")
            self.assertRaisesRegex(HeadroomError, "such as out/best.txt;", search.result)
            self.assertEqual(executor.submit(glob.glob, "out/l*").result(), ["out/log"])
            added = executor.submit(write, "out/best.txt", "x", "a")
            self.assertRaisesRegex(HeadroomError, "^out/best.txt was not sent", added.result)
            self.assertRaises(FileNotFoundError, executor.submit(Path("out/best.txt").read_text).result)
            os.remove("out/best.txt")
            self.assertEqual(executor.submit(glob.glob, "out/*.txt").result(), ["out/0.txt"])

    def test_what_excludes_other_calls_on_one_machine_fails_on_two_workers(self) -> None:
        def claim(text: str) -> None:
            os.mkdir("run")
            write("run/result", text)

        def count() -> None:
            with open("lock", "w") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                write("counter", str(int(Path("counter").read_text()) + 1 if os.path.exists("counter") else 1))

        write("marker", "")
        with project() as first, project() as second:
            # The second worker learns nothing of the first one's files, as if their calls ran at the same time.
            with mock.patch.object(SharedFiles, "current_revision", return_value=Revision()):
                second.submit(int).result()
                for call in (functools.partial(claim, "1"), count, Path("marker").touch):
                    first.submit(call).result()
                second.submit(Path("marker").touch).result()
                self.assertRaisesRegex(HeadroomError, "^run/result ", second.submit(claim, "2").result)
                self.assertRaisesRegex(HeadroomError, "^counter ", second.submit(count).result)
        self.assertEqual(files(), {"marker": "", "run/result": "1", "lock": "", "counter": "1"})

    def test_the_calls_of_a_sole_worker_keep_their_order_when_one_runs_again(self) -> None:
        def read(*, writes: bool) -> str:
            if writes:
                write("log", "x", "a")
            return Path("model").read_text()[0]

        # A worker whose call has written a file starts again, and its successor knows of no order.
        for writes in (False, True):
            with mock.patch("headroom_cluster._shared_files.MAX_UNASKED_BYTES", 1000), Executor(1) as executor:
                executor.submit(write, "model", "a" * 5000).result()
                restart_worker(executor)
                futures = [executor.submit(read, writes=writes), executor.submit(write, "model", "b")]
                futures += [executor.submit(read, writes=writes)]
                self.assertEqual([it.result() for it in futures], ["a", "b", "b"])
        self.assertEqual(files(), {"model": "b", "log": "xx"})

    def test_a_call_sees_that_its_caller_has_a_folder(self) -> None:
        def clear() -> None:
            if os.path.exists("out"):
                shutil.rmtree("out")

        def add(name: str) -> None:
            if not Path(name).parent.is_dir():
                Path(name).parent.mkdir()
            Path(name).write_text("new")

        write("out/old", "")
        with Executor(1) as executor:
            self.assertRaisesRegex(HeadroomError, "^out/old was not sent", executor.submit(clear).result)
            executor.submit(add, "out/new").result()
            os.symlink("out", "latest")
            executor.submit(Path("latest/linked").write_text, "new").result()
        self.assertEqual(files(), {"out/old": "", "out/new": "new", "out/linked": "new"})

    def test_a_program_writes_to_a_folder_with_unsent_files_but_never_takes_it_for_empty(self) -> None:
        write("out/old.txt", "old")
        write("out/log", "old")
        refused = ["rm -rf out", "rm -rf out; mkdir out; touch out/new", "mv out moved", "find out", "ls out"]
        with Executor(1, output=False) as executor:
            for has_written in (False, True):
                for line in refused:
                    with self.subTest(line, has_written=has_written):
                        self.assertRaisesRegex(HeadroomError, "^out/log was not", executor.submit(shell, line).result)
                executor.submit(shell, "echo -n new > out/new.txt").result()
            self.assertRaisesRegex(HeadroomError, "^out/old.txt was", executor.submit(glob.glob, "out/*.txt").result)
            self.assertEqual(executor.submit(glob.glob, "out/n*").result(), ["out/new.txt"])
            self.assertEqual(files(), {"out/log": "old", "out/new.txt": "new", "out/old.txt": "old"})
        # A second run replaces all files of the first, and then lists them.
        with Executor(1) as executor:
            self.assertRaisesRegex(HeadroomError, "^out/log was not", executor.submit(shell, "rm -rf out").result)
            list(executor.map(write, ["out/log", "out/new.txt", "out/old.txt"], "abc"))
            self.assertEqual(executor.submit(subprocess.check_output, "cat out/*", shell=True).result(), b"abc")
        with Executor(1) as executor:
            executor.submit(int).result()
            shutil.rmtree("out")
            executor.submit(os.mkdir, "out").result()

    def test_calls_that_append_to_one_file_at_the_same_time_lose_nothing(self) -> None:
        def append(_: int) -> None:
            write("log", "x", "a")
            time.sleep(1)

        with Executor(2) as executor, self.assertRaisesRegex(HeadroomError, "^log was changed by two calls"):
            for _ in range(20):
                list(executor.map(append, range(2)))

    def test_calls_start_in_a_working_directory_that_git_ignores(self) -> None:
        before = {".gitignore": "runs/", "pyproject.toml": "", "requirements.txt": "", "out": "root", "runs/1/in": ""}
        for name, text in before.items():
            write(name, text)
        with contextlib.chdir("runs/1"), Executor(1) as executor, self.assertWarnsRegex(UserWarning, "leaves out"):
            executor.submit(write, "out", "trial").result()
            self.assertRaisesRegex(HeadroomError, "such as runs/1/in", executor.submit(os.listdir).result)
        self.assertEqual(files(), {**before, "runs/1/out": "trial"})

    def test_a_replaced_file_leaves_its_hard_links_alone(self) -> None:
        write("folder/model", "old")
        os.link("folder/model", "backup")
        with project() as executor:
            executor.submit(shell, "rm folder/model; echo -n first > folder/model; chmod 444 folder/model").result()
            executor.submit(shell, "rm -f folder/model; echo -n second > folder/model; chmod 700 folder").result()
        self.assertEqual(files(), {"backup": "old", "folder/model": "second"})
        self.assertEqual(Path("folder").stat().st_mode & 0o777, 0o700)

    def test_a_call_changes_no_database_that_the_caller_has_open(self) -> None:
        def insert() -> None:
            with contextlib.closing(sqlite3.connect("db")) as own, own:
                own.execute("insert into numbers values (1)")

        with contextlib.closing(sqlite3.connect("db")) as database:
            database.executescript("pragma journal_mode=wal; create table numbers(number)")
            with project() as executor:
                self.assertRaisesRegex(HeadroomError, "^db is open here", executor.submit(insert).result)
            self.assertTrue(os.path.exists("db-wal"))
        with project() as executor:
            executor.submit(insert).result()
        with contextlib.closing(sqlite3.connect("db")) as database:
            self.assertEqual(database.execute("select * from numbers").fetchall(), [(1,)])

    def test_joblib_s_next_executor_has_the_files_that_git_ignores(self) -> None:
        write(".gitignore", "out/")
        write("requirements.txt", "")
        # The nodes lack it.
        shutil.copytree(Path(joblib.__file__).parent, "joblib", ignore=shutil.ignore_patterns("test", "__pycache__"))
        with joblib.parallel_config("headroom"), self.assertWarnsRegex(UserWarning, "leaves out"):
            joblib.Parallel()([joblib.delayed(write)("out/a", "1")])
            self.assertEqual(joblib.Parallel()([joblib.delayed(Path("out/a").read_text)()]), ["1"])

    def test_a_mapping_may_stay_open_between_calls(self) -> None:
        def set_byte(position: int) -> None:
            if "mapping" not in vars(sys):
                with open("bytes", "r+b") as file:
                    vars(sys)["mapping"] = mmap.mmap(file.fileno(), 0)
            vars(sys)["mapping"][position] = ord("x")

        write("bytes", "...")
        with project() as executor:
            for position, expected in enumerate(["x..", "xx.", "xxx"]):
                executor.submit(set_byte, position).result()
                self.assertEqual(files(), {"bytes": expected})

    def test_no_call_builds_on_the_files_of_a_cancelled_one(self) -> None:
        def cache() -> None:
            if not os.path.exists("cache"):
                write("cache", "filled")

        with Executor(1) as executor:
            # The future is cancelled when its outcome is on its way.
            with mock.patch.object(
                Calls, "_receive", lambda calls, outcome: calls._open[outcome["id"]].future.cancel()
            ):
                self.assertRaises(CancelledError, executor.submit(cache).result)
            executor.submit(cache).result()
        self.assertEqual(files(), {"cache": "filled"})

    def test_a_call_fails_if_it_would_remove_or_move_what_was_not_sent(self) -> None:
        before = {".gitignore": "*.old\nout/", "state.old": "", "out/a": "", "sub/a": "", "sub/kept.old": ""}
        for name, text in before.items():
            write(name, text)
        refused: list[tuple[str, Callable[[], object]]] = [
            ("state.old", lambda: Path("state.old").unlink(missing_ok=True)),
            ("out/a", lambda: shutil.rmtree("out", ignore_errors=True)),
            ("sub/kept.old", lambda: os.rename("sub", "moved")),
            ("sub/kept.old", lambda: shell("rm -r sub")),
        ]

        def replace() -> None:
            Path("state.old").unlink(missing_ok=True)
            write("state.old", "new")

        with project() as executor, self.assertWarnsRegex(UserWarning, "leaves out"):
            for name, function in refused:
                self.assertRaisesRegex(HeadroomError, f"^{name} was not sent", executor.submit(function).result)
            self.assertEqual(files(), before)
            executor.submit(replace).result()
        self.assertEqual(files(), {**before, "state.old": "new"})

    def test_what_cannot_arrive_fails_its_call(self) -> None:
        outside = tempfile.mkdtemp(dir=Path.home())
        os.symlink(outside, "far")
        refused: dict[str, Callable[[], object]] = {
            r"\.\./up, which is outside": lambda: Path("../up").write_text(""),
            "far/file leads to .* outside": lambda: write("far/file", ""),
            "link out to /etc": lambda: os.symlink("/etc", "out"),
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
