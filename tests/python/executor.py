"""Uses `Executor` as a signed-in person does. `lent_servers/python_client.rs` starts the cluster."""

import concurrent.futures
import contextlib
import dataclasses
import enum
import functools
import io
import multiprocessing
import os
import resource
import signal
import subprocess
import sys
import threading
import time
import traceback
import unittest
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.request import urlopen

from headroom_cluster import ApiError, Client, Executor, HeadroomError, JobFailed, Options, attach


def until(is_so: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def script(text: str) -> subprocess.Popen[str]:
    program = f"import os, time\nfrom headroom_cluster import *\n{text}"
    return subprocess.Popen([sys.executable, "-uc", program], stdout=subprocess.PIPE, text=True)


def fail_at_first(how: Callable[[], Any]) -> int:
    os.environ["TRIES"] = os.environ.get("TRIES", "") + "x"
    if os.environ["TRIES"] == "x" and os.environ["HEADROOM_ATTEMPT"] == "1":
        how()
    return 1


@functools.cache
def fibonacci(number: int) -> int:
    return number if number < 2 else fibonacci(number - 1) + fibonacci(number - 2)


@dataclasses.dataclass
class Model:
    weights: list[int]
    words: list[str]


class OutOfRange(ValueError):
    def __init__(self, low: int, high: int) -> None:
        super().__init__(f"{low} to {high}")
        self.low = low

    @classmethod
    def throw(cls) -> None:
        raise cls(1, 2)


class Negative(ValueError):
    def __init__(self, number: int) -> None:
        super().__init__(f"negative: {number}")


def reject(number: int) -> None:
    raise Negative(number)


class Paper(enum.Enum):
    A4 = (210, 297)

    def __init__(self, width_mm: int, height_mm: int) -> None:
        self.area_mm2 = width_mm * height_mm


def invert(number: int) -> float:
    return 1 / number


def double(bound: list[int], first: list[int], second: list[int]) -> tuple[int, int]:
    bound[0] *= 2
    first[0] *= 2
    return bound[0], second[0]


# The node's Python has `statistics` and `colorsys`, and `jsonschema` is installed there.
IMPORTS = """
import pathlib, sys, time
from headroom_cluster import Executor, Options

sys.path.append("src")
def origins():
    return [getattr(__import__(name), "ORIGIN", "node") for name in ("statistics", "jsonschema", "colorsys", "helper")]

with Executor(Options(directory="."), python=sys.executable) as executor:
    print(*origins())
    print(*executor.submit(origins).result())
    pathlib.Path("statistics.py").write_text("ORIGIN = 'edited'")
    executor.job.cancel()
    while not executor._calls._is_over:
        time.sleep(0.1)
    # As if the store had dropped the folder.
    sent = executor._workers.inputs._sent
    sent.update({file: uri[:-8] + "0" * 8 for file, uri in sent.items()})
    print(*executor.submit(origins).result())
"""


class Functions(unittest.TestCase):
    def test_futures_work_with_the_standard_library(self) -> None:
        with Executor() as executor:
            futures = [executor.submit(invert, number=number) for number in (1, 2)]
            self.assertEqual({it.result() for it in concurrent.futures.as_completed(futures)}, {1, 0.5})
            self.assertEqual(list(executor.map(pow, [2, 3, 4], [3, 2])), [8, 9])
            self.assertEqual(list(executor.map(invert, [])), [])
            self.assertEqual(executor.submit(bytes, 20_000_000).result(), bytes(20_000_000))
            self.assertTrue(executor.submit(time.sleep, 600).cancel())
            self.assertRaises(concurrent.futures.TimeoutError, list, executor.map(time.sleep, [600], timeout=0.2))
        self.assertRaises(RuntimeError, executor.submit, int)

    def test_calls_share_objects_only_within_a_chunk_that_was_asked_for(self) -> None:
        function = functools.partial(double, [1])
        same = [[1]] * 4
        with Executor() as executor, mock.patch("headroom_cluster._map_chunks.MAX_MAP_ENTRIES", 2):
            apart = executor.map(function, same, same)
            together = executor.map(function, same, same, chunksize=2)
            self.assertEqual(list(apart), [(2, 2)] * 4)
            self.assertEqual(list(together), [(2, 2), (4, 4)] * 2)

    def test_arguments_that_refer_to_each_other_still_do_and_are_sent_once(self) -> None:
        def train(model: Model, optimizer: dict[str, Any], steps: int) -> int:
            optimizer["weights"][0] += steps
            return model.weights[0]

        model = Model([0], [str(number) for number in range(20_000)])
        optimizer = {"weights": model.weights}
        client = Client()
        with Executor(1, client=client) as executor:
            self.assertEqual(executor.submit(train, model, optimizer, 3).result(), 3)
            with mock.patch.object(client._transport, "json", wraps=client._transport.json) as calls:
                self.assertEqual(list(executor.map(train, [model] * 9, [optimizer] * 9, range(9))), list(range(9)))
            self.assertLessEqual([call.args[1] for call in calls.mock_calls].count("/v1/inputs"), 1)
            self.assertEqual(list(executor.map(train, iter([model]), iter([optimizer]), [4])), [4])
            self.assertEqual(list(executor.map(functools.partial(train, model), [optimizer] * 2, [5, 6])), [5, 6])
            with mock.patch.object(client._transport, "json", wraps=client._transport.json) as calls:
                others = [Model([number], []) for number in range(9)]
                self.assertEqual(len(list(executor.map(lambda *_: Model, [model] * 9, others))), 9)
            self.assertLessEqual([call.args[1] for call in calls.mock_calls].count("/v1/inputs"), 2)

    def test_a_call_gets_what_a_generator_has_yielded_at_that_time(self) -> None:
        def fill(size: int) -> Iterator[bytearray]:
            buffer = bytearray(size)
            for buffer[0] in range(3):
                yield buffer

        with Executor(1) as executor:
            self.assertEqual(list(executor.map(lambda *it: sum(map(max, it)), fill(1), fill(1 << 20))), [0, 2, 4])

    def test_calls_import_what_the_caller_has_imported(self) -> None:
        Path("modules/src").mkdir(parents=True)
        for name in ("statistics", "jsonschema", "src/colorsys", "src/helper"):
            Path(f"modules/{name}.py").write_text("ORIGIN = 'own'")
        printed = subprocess.check_output([sys.executable, "-c", IMPORTS], cwd="modules", text=True)
        self.assertEqual(printed, "own own node own\n" * 3)

    def test_one_job_gets_the_folder_and_each_large_object_once(self) -> None:
        Path("once").mkdir()
        client = Client()
        large = os.urandom(1 << 20)
        with mock.patch.object(client._transport, "json", wraps=client._transport.json) as calls:
            with Executor(Options(directory="once"), client=client, max_workers=2) as executor:
                lengths = executor.map(lambda data, number: len(data) + number, [large] * 9, range(9))
                self.assertEqual(list(lengths), [len(large) + number for number in range(9)])
                self.assertEqual(executor.submit(lambda data: data, data=large).result(), large)
                futures = [executor.submit(os.getenv, "HEADROOM_INDEX") for _ in range(300)]
        self.assertLessEqual({future.result() for future in futures}, {"0", "1"})
        posted = [call.args[1] for call in calls.mock_calls if call.args[0] == "POST"]
        # The folder, the workers' code and the argument.
        self.assertEqual((posted.count("/v1/jobs"), posted.count("/v1/inputs")), (1, 3))
        futures[0].job.wait()

    def test_output_comes_while_a_call_runs_and_stays_in_the_logs(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()) as printed, Executor(1) as executor:
            executor.submit(lambda: sys.stdout.close())
            future = executor.submit(exec, "import time; print('größe'); time.sleep(600)")
            until(lambda: printed.getvalue() == "größe\n" and future.running())
            future.cancel()
            self.assertEqual(executor.submit(int).result(), 0)
        future.job.wait()
        self.assertEqual(future.job.logs(), "größe\n")

    def test_a_flood_of_output_is_cut(self) -> None:
        with contextlib.redirect_stdout(io.StringIO()) as printed, self.assertWarnsRegex(UserWarning, "left out"):
            with Executor(1) as executor:
                executor.submit(lambda: print("x" * (5 << 20))).result()
        self.assertLess(len(printed.getvalue()), 5 << 20)

    def test_a_script_s_helpers_and_files_work(self) -> None:
        Path("beside").mkdir()
        Path("beside/main.py").write_text(
            "import argparse, pathlib, headroom_cluster as h\n"
            "def parse(): return argparse.ArgumentParser().parse_args(), __file__\n"
            "with h.Executor(h.Options(directory='.')) as executor: print(executor.submit(parse).result()[1])\n"
        )
        path = subprocess.check_output([sys.executable, "main.py"], cwd="beside", text=True)
        self.assertRegex(path, "^/srv/state/.*/main.py$")
        with Executor(1) as executor:
            self.assertEqual(executor.submit(fibonacci, 90).result(), fibonacci(90))
            self.assertIn(executor.submit(lambda: Client().job(os.environ["HEADROOM_JOB"]).state()).result(), "running")

    def test_a_call_can_have_an_executor_of_its_own(self) -> None:
        def outer() -> int:
            with Executor(1) as inner:
                return inner.submit(abs, -1).result()

        with Executor(1) as executor:
            self.assertEqual(executor.submit(outer).result(), 1)

    def test_classes_and_exceptions_are_the_same_on_both_sides(self) -> None:
        class Settings:
            debug = True

        with Executor(1) as executor:
            self.assertEqual(executor.submit(lambda paper: paper.area_mm2, Paper.A4).result(), 210 * 297)
            self.assertIs(executor.submit(lambda: Paper.A4).result(), Paper.A4)
            self.assertTrue(executor.submit(hasattr, Settings, "debug").result())
            del Settings.debug
            self.assertFalse(executor.submit(hasattr, Settings, "debug").result())
            self.assertEqual(str(executor.submit(reject, -3).exception()), "negative: -3")
            self.assertRaisesRegex(FileNotFoundError, "'missing'$", executor.submit(open, "missing").result)

    def test_an_error_that_isolation_causes_names_the_setting(self) -> None:
        with Executor() as executor:
            for future, setting in [
                (executor.submit(open, "/srv/file"), "readable_paths"),
                (executor.submit(open, "/srv/file", "w"), "writable_paths"),
                (executor.submit(urlopen, "http://127.0.0.1:7001"), "allowed_host_ports"),
            ]:
                error = future.exception()
                self.assertIn(setting, str(error and error.__cause__))

    def test_an_error_of_this_machine_cancels_no_job(self) -> None:
        with mock.patch("headroom_cluster._reader._unpickle", side_effect=OSError("disk failure")):
            with self.assertWarnsRegex(UserWarning, "goes on"), Executor(name="unread") as executor:
                self.assertRaisesRegex(OSError, "disk failure", list, executor.map(abs, [-1, -2]))
        self.assertEqual(list(attach("unread")), [1, 2])
        Client().job("unread").cancel()

    def test_an_exception_comes_in_its_place_with_its_traceback(self) -> None:
        with Executor() as executor:
            results = executor.map(invert, [1, 2, 4, 0, 5], chunksize=2)
            self.assertEqual([next(results) for _ in range(3)], [1, 0.5, 0.25])
            with self.assertRaises(ZeroDivisionError) as raised:
                next(results)
            self.assertIn("in invert\n    return 1 / number", "".join(traceback.format_exception(raised.exception)))
            with self.assertRaisesRegex(OutOfRange, "^1 to 2$") as custom:
                executor.submit(OutOfRange.throw).result()
            self.assertEqual(custom.exception.low, 1)
            self.assertRaisesRegex(TypeError, "pickle", executor.submit(lambda: threading.Lock()).result)
            self.assertRaisesRegex(HeadroomError, "middle of a call", executor.submit(os._exit, 0).result)
            self.assertRaises(JobFailed, executor.submit(os._exit, 75).result)
        assert executor.job
        self.assertRaisesRegex(JobFailed, "5 of its . calls have failed", executor.job.wait)


class Failures(unittest.TestCase):
    def test_a_crash_fails_only_its_call_and_has_its_cause(self) -> None:
        with Executor(Options(memory_mib=200, max_time_s=30), max_workers=1, output=False) as executor:
            before = [executor.submit(int, number) for number in range(20)]
            crashes: dict[str, concurrent.futures.Future[Any]] = {
                "ran out of memory": executor.submit(lambda: b"x" * (500 << 20)),
                "signal 11(.|\n)*Segmentation fault": executor.submit(signal.raise_signal, signal.SIGSEGV),
            }
            after = executor.map(lambda number: number or os.abort(), [1, 2, 0])
            self.assertEqual([future.result() for future in before], list(range(20)))
            for cause, future in crashes.items():
                self.assertRaisesRegex(JobFailed, cause, future.result)
            self.assertEqual([next(after), next(after)], [1, 2])
            self.assertRaisesRegex(JobFailed, "input 2 of the map", next, after)
            pipeline = executor.submit(os.system, "perl -e '$x = 1; $x x= 500 << 20' | wc -l")
            self.assertRaisesRegex(JobFailed, "ran out of memory", pipeline.result)

    def test_a_peak_above_the_size_of_the_options_is_explained(self) -> None:
        command = ["python3", "-c", "b'a' * 300_000_000"]
        with Executor(Options(memory_mib=128), max_workers=1) as executor:
            first, second = (str(executor.submit(subprocess.run, command).exception()) for _ in range(2))
        self.assertIn("\nAsk for more with Options(memory_mib=...).\n", first)
        self.assertIn("had a limit of 256 MiB: it had run out of 128 MiB before", second)

    def test_a_process_that_a_call_has_left_fails_no_later_call(self) -> None:
        # It needs too much memory as soon as the next call has begun.
        wait_and_grow = f"while [ ! -e ~/next ]; do sleep 0.1; done; python3 -c 'b\"a\" * {500 << 20}'"

        def leave(command: str, *, has_session: bool) -> int:
            Path.home().joinpath("next").unlink(missing_ok=True)
            return subprocess.Popen(command, shell=True, start_new_session=has_session).pid

        def innocent() -> None:
            Path.home().joinpath("next").touch()
            time.sleep(4)

        with Executor(Options(memory_mib=200), max_workers=1) as executor:
            for command, has_session in ((wait_and_grow, False), (f"({wait_and_grow}) &", True)):
                with warnings.catch_warnings(action="ignore"):
                    executor.submit(leave, command, has_session=has_session).result()
                executor.submit(innocent).result()
            with self.assertWarnsRegex(UserWarning, "left `.*sleep 600` running"):
                executor.submit(leave, "exec sleep 600", has_session=False).result()

    def test_the_helpers_of_multiprocessing_cost_no_new_process(self) -> None:
        def use_pool() -> int:
            with multiprocessing.get_context("spawn").Pool(1):
                return os.getpid()

        with Executor(1) as executor:
            self.assertEqual(executor.submit(use_pool).result(), executor.submit(os.getpid).result())

    def test_the_time_limit_is_for_each_call(self) -> None:
        with Executor(Options(max_time_s=5), max_workers=1) as executor:
            endless = executor.submit(time.sleep, 600)
            self.assertEqual(len(list(executor.map(time.sleep, [1] * 6))), 6)
            with self.assertRaises(JobFailed) as raised:
                endless.result()
        self.assertEqual(raised.exception.exit_code, 124)

    def test_the_time_for_which_a_worker_is_frozen_does_not_count(self) -> None:
        def freeze_worker() -> int:
            both = f"{os.getppid()} {os.getpid()}"
            subprocess.run(f"kill -STOP {both}; sleep 9; kill -CONT {both}", shell=True, check=True)
            time.sleep(1)
            return 1

        with Executor(Options(max_time_s=8), max_workers=1) as executor:
            self.assertEqual(executor.submit(freeze_worker).result(), 1)

    def test_a_worker_that_cannot_write_its_own_files_fails_no_call(self) -> None:
        def break_worker(attempt: str, result_bytes: int) -> bytes:
            if os.environ["HEADROOM_ATTEMPT"] == attempt:
                resource.prlimit(os.getppid(), resource.RLIMIT_FSIZE, (1000, 1000))
            return bytes(result_bytes)

        with Executor(1) as executor:
            self.assertEqual(executor.submit(break_worker, "1", 300_000).result(), bytes(300_000))
            executor.submit(break_worker, "2", 0).result()
            self.assertEqual(executor.submit(len, bytes(400_000)).result(), 400_000)
            self.assertEqual(executor.submit(os.getenv, "HEADROOM_ATTEMPT").result(), "3")
        assert executor.job
        executor.job.wait()

    def test_crashes_and_named_exceptions_use_retries(self) -> None:
        for how, retried in ((os.abort, ()), (lambda: open("absent"), (OSError,))):
            with Executor(Options(retries=1), max_workers=1, retry_on=retried, output=False) as executor:
                self.assertEqual(executor.submit(fail_at_first, how).result(), 1)
        with Executor(Options(retries=1), max_workers=1) as executor:
            self.assertRaises(OSError, executor.submit(fail_at_first, lambda: open("absent")).result)

    def test_workers_that_cannot_start_fail_all_calls(self) -> None:
        with Executor(python="no-such-python") as executor:
            for future in [executor.submit(int) for _ in range(9)]:
                self.assertRaisesRegex(JobFailed, "no worker can start.*no-such-python", future.result)

    def test_another_process_gets_the_results_of_one_that_was_killed(self) -> None:
        owner = script(
            "pool = Executor(2, name='orphan'); values = pool.map(lambda it: time.sleep(0.3) or -it, range(20))\n"
            "pool.submit(divmod, 1, 0); pool.submit(abs, 7)\n"
            "print(next(values)); time.sleep(600)"
        )
        with owner:
            assert owner.stdout
            owner.stdout.readline()
            owner.kill()
        self.assertRaises(ZeroDivisionError, list, attach("orphan"))
        *values, error, last = attach("orphan", return_exceptions=True)
        self.assertEqual((values, type(error), last), ([-number for number in range(20)], ZeroDivisionError, 7))
        Client().job("orphan").cancel()

    def test_the_results_of_a_map_stay_until_the_program_has_read_them(self) -> None:
        with Executor(1, name="unseen") as executor:
            executor.submit(int).result()
            values = executor.map(abs, [-1, -2])
            for _ in range(3):
                executor.submit(int).result()
            until(lambda: isinstance(next(attach("unseen", return_exceptions=True)), HeadroomError))
            self.assertRaisesRegex(HeadroomError, "lacks call 1", list, attach("unseen"))
            in_places = list(attach("unseen", return_exceptions=True))
            self.assertEqual((len(in_places), in_places[1:3]), (6, [1, 2]))
            self.assertEqual(list(values), [1, 2])
            until(lambda: executor._calls and not executor._calls._batches)

    def test_a_result_that_vanishes_with_its_queue_is_read_again(self) -> None:
        client = Client()
        call = client._transport.call
        lost: list[str] = []

        def lose_first(method: str, path: str, *arguments: Any, **named: Any) -> object:  # noqa: ANN401
            if path.endswith("/object") and not lost and executor._calls:
                lost.append(path)
                executor._calls._reader._cursors["epoch"] = "of the former leader"
                raise ApiError(404, "no call of this job names that object any more")
            return call(method, path, *arguments, **named)

        with mock.patch.object(client._transport, "call", lose_first), Executor(1, client=client) as executor:
            self.assertEqual(executor.submit(bytes, 1 << 20).result(), bytes(1 << 20))
        self.assertTrue(lost)

    def test_ctrl_c_cancels_the_job(self) -> None:
        owner = script("with Executor(name='stopped') as it: it.submit(exec, 'print(1); import time; time.sleep(600)')")
        with owner:
            assert owner.stdout
            owner.stdout.readline()
            owner.send_signal(signal.SIGINT)
        self.assertRaisesRegex(JobFailed, "cancelled", Client().job("stopped").wait)
        self.assertRaisesRegex(HeadroomError, "no calls", attach, "stopped")

    def test_a_job_that_is_killed_fails_its_calls(self) -> None:
        with Executor(1) as executor:
            future = executor.submit(time.sleep, 600)
            until(future.running)
            future.job.cancel()
            self.assertRaisesRegex(JobFailed, "cancelled", future.result)


unittest.main()
