"""Executors in projects whose packages the nodes lack. `lent_servers/python_client.rs` starts the cluster."""

import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import unittest
from pathlib import Path

WHEELS = "/usr/local/src/client/wheels"
PYPROJECT = """
[project]
name = "model"
version = "1"
description = "A package with the layout src/"
dependencies = ["numpy"]
[build-system]
requires = ["flit_core"]
build-backend = "flit_core.buildapi"
"""


def run(folder: Path, code: str) -> subprocess.CompletedProcess[str]:
    program = f"from headroom_cluster import *\n{code}"
    return subprocess.run([sys.executable, "-c", program], cwd=folder, text=True, capture_output=True)


def evaluate(folder: Path, expression: str, options: str = "") -> subprocess.CompletedProcess[str]:
    call = f"it.submit(eval, {expression!r}, {{}})"
    return run(folder, f"with Executor(Options({options})) as it: print({call}.result())")


class Projects(unittest.TestCase):
    def project(self, files: dict[str, str]) -> Path:
        folder = Path(tempfile.mkdtemp(dir=Path.home()))
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        return folder

    def expect(self, done: subprocess.CompletedProcess[str], output: str) -> None:
        self.assertEqual(done.stdout.strip(), output, done.stderr)

    def test_it_needs_no_setting_and_also_works_in_a_subfolder(self) -> None:
        folder = self.project({".git/HEAD": "", "base.txt": "joblib", "notes/data": "7", "notes/.env": "secret"})
        (folder / "requirements.txt").write_text("-r base.txt\r\n", encoding="utf-16")
        expression = "__import__('joblib').__name__ + open('data').read()"
        self.expect(evaluate(folder / "notes", expression), "joblib7")
        self.assertIn("without hidden and ignored files", evaluate(folder / "notes", "open('.env')").stderr)
        (folder / "base.txt").write_text("flit_core")
        self.assertIn("Name the package in requirements.txt", evaluate(folder / "notes", expression).stderr)

    def test_the_project_of_a_lock_file_is_that_of_each_snapshot(self) -> None:
        folder = self.project({"pyproject.toml": PYPROJECT, "src/model/__init__.py": ""})
        lock = ["/usr/local/src/client/venv/bin/uv", "lock", "--quiet", "--no-index", "--find-links", WHEELS]
        subprocess.run(lock, cwd=folder, check=True)
        for value in ("1", "2"):
            (folder / "src/model/__init__.py").write_text(f"import numpy; VALUE = {value}")
            self.expect(evaluate(folder, "__import__('model').VALUE"), value)

    def test_requirements_have_to_resolve_unless_the_node_has_what_they_name(self) -> None:
        # The index lacks `jsonschema`, and with this variable the node has it.
        on_node = f"env={{'PYTHONPATH': {sysconfig.get_path('purelib')!r}}}"
        met = "-r base.txt  # comment\ncolorama; os_name == 'nt'"
        folder = self.project({"requirements.txt": met, "base.txt": "JSONSchema>=3"})
        self.expect(evaluate(folder, "1 + 2", on_node), "3")
        named = evaluate(folder, "1 + 2", f"{on_node}, directory='.', requirements='requirements.txt'")
        self.expect(named, "")
        self.assertEqual(named.stderr.count("No solution found"), 1, named.stderr)
        (folder / "base.txt").write_text("jsonschema==2.0\nno-such-package")
        done = evaluate(folder, "1 + 2", on_node)
        self.expect(done, "")
        self.assertRegex(done.stderr, "jsonschema has version .*, not ==2.0; no-such-package is not installed")
        self.expect(evaluate(folder, "1 + 2", "directory='.', requirements=False"), "3")

    def test_a_project_that_is_too_large_or_unreadable_is_refused(self) -> None:
        folder = self.project({"requirements.txt": "", "data/large": "", "private/file": ""})
        os.truncate(folder / "data/large", 101 << 20)
        self.assertRegex(evaluate(folder, "1").stderr, "HeadroomError: .* 100 MiB, the largest files first: data/large")
        self.expect(evaluate(folder, "__import__('os').path.getsize('data/large') >> 20", "upload=['data']"), "101")
        (folder / "private").chmod(0)
        self.assertRegex(evaluate(folder, "1").stderr, "HeadroomError: cannot read the project.*private")

    def test_a_search_among_files_that_were_not_sent_fails(self) -> None:
        names = ["data/a/1.txt", "tables/1.csv", "tables/2.big", "out/old", "lib/__init__.py", "lib/x.big", ".env"]
        folder = self.project({"requirements.txt": "", ".gitignore": "data\nout\n*.big", **dict.fromkeys(names, "")})
        (folder / "far").symlink_to(self.project({"file": ""}))
        code = """
import glob, os, pathlib
HERE = pathlib.Path.cwd()
def write_and_list(folder):
    os.makedirs(folder, exist_ok=True)
    pathlib.Path(folder, "new").touch()
    return os.listdir(folder)
partial = [
    lambda: glob.glob("data/*/*.txt"),
    lambda: glob.glob("**/*.txt", recursive=True),
    lambda: glob.glob("far/*"),
    lambda: pathlib.Path("data").rglob("*.txt"),
    lambda: pathlib.Path().glob("tables/*"),
    lambda: pathlib.Path("tables").iterdir(),
    lambda: os.walk("data/a"),
    lambda: os.listdir(),
    lambda: HERE.glob("tables/*.csv"),
    lambda: write_and_list("out"),
]
whole = [
    lambda: glob.glob("tables/*.csv"),
    lambda: pathlib.Path("tables").glob("*.csv"),
    lambda: [__import__("lib").__name__, *__import__("importlib.metadata").metadata.distributions(name="none")],
    lambda: write_and_list("fresh"),
]
with Executor(1) as it:
    print(*(type(it.submit(lambda: list(search())).exception()).__name__ for search in partial))
    print(*(it.submit(lambda: list(search())).result()[0] for search in whole))
with Executor(Options(upload=["data"])) as it:
    print(*it.submit(partial[0]).result())
with Executor(Options(requirements=False)) as it:
    print(it.submit(whole[0]).exception())
"""
        done = run(folder, code)
        self.assertRegex(done.stderr, "leaves out .env, data/, lib/x.big, out/, tables/2.big;")
        *lines, error = done.stdout.splitlines()
        expected = [" ".join(["HeadroomError"] * 10), "tables/1.csv tables/1.csv lib new", "data/a/1.txt"]
        self.assertEqual(lines, expected, done.stderr)
        self.assertIn("Options(upload=['tables:tables'])", error)

    def test_the_files_of_joblib_s_calls_arrive_and_the_next_calls_read_them(self) -> None:
        code = """
import joblib, numpy, headroom_cluster.joblib
from joblib import Parallel, delayed
square = joblib.Memory("../cache", verbose=0).cache(numpy.square)
with joblib.parallel_config("headroom"):
    Parallel(2)(delayed(numpy.save)(f"{number}.npy", number) for number in range(6))
    print(*Parallel(2)(delayed(numpy.load)(f"{number}.npy") for number in range(6)))
    print(*Parallel(2)(delayed(square)(number % 3) for number in range(6)))
print(numpy.load("5.npy"), square.check_call_in_cache(2))
"""
        folder = self.project({".git/HEAD": "", "requirements.txt": "numpy\njoblib", "notes/text": ""})
        self.expect(run(folder / "notes", code), "0 1 2 3 4 5\n0 1 4 0 1 4\n5 True")

    def test_calls_draw_from_the_global_generators_of_their_worker(self) -> None:
        code = """
from random import randint, random, seed
from numpy.random import rand
def draw(_):
    return random(), randint(0, 1 << 60), rand()
def draw_seeded(number):
    seed(number)
    return __import__("random").random()
with Executor(2) as it:
    print(*(len(set(numbers)) for numbers in zip(*it.map(draw, range(20)))))
    print(it.submit(draw_seeded, 7).result() == draw_seeded(7))
"""
        self.expect(run(self.project({"requirements.txt": "numpy"}), code), "20 20 20\nTrue")

    def test_joblib_sends_the_project_again_when_it_has_changed(self) -> None:
        code = """
import importlib, os, pathlib, joblib, headroom_cluster.joblib, model
def read():
    return pathlib.Path("settings").read_text(), model.VALUE, os.environ["HEADROOM_JOB"]
def call():
    *values, job = joblib.Parallel()([joblib.delayed(read)()])[0]
    print(*values)
    return job
with joblib.parallel_config("headroom"):
    first = call()
    print(call() == first)
    pathlib.Path("settings").write_text("b")
    call()
pathlib.Path("model.py").write_text("VALUE = 22")
importlib.reload(model)
with joblib.parallel_config("headroom"):
    call()
Client().job(first).wait(100)
"""
        done = run(self.project({"requirements.txt": "joblib", "settings": "a", "model.py": "VALUE = 1"}), code)
        self.expect(done, "a 1\na 1\nTrue\nb 1\nb 22")
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_joblib_shares_arrays_and_keeps_each_call_s_changes_apart(self) -> None:
        code = """
import joblib, numpy, headroom_cluster.joblib
data = numpy.ones((1000, 1000))
def change(array, number):
    array[0, 0] += number
    return int(array.sum())
with joblib.parallel_config("headroom"):
    for _ in range(2):
        print(*joblib.Parallel(batch_size=2)(joblib.delayed(change)(data.T, number) for number in range(3)))
        data[1, 1] = 11
"""
        done = run(self.project({"requirements.txt": "numpy\njoblib"}), code)
        self.expect(done, "1000000 1000001 1000002\n1000010 1000011 1000012")

    def test_joblib_gives_each_call_what_a_generator_has_yielded(self) -> None:
        code = """
import joblib, numpy, headroom_cluster.joblib
def refill(buffer, numbers, part):
    for number in numbers:
        buffer[part] = [number] * len(buffer[part])
        yield joblib.delayed(lambda it: int(it[-1]))(buffer)
def results(buffer, numbers, part=slice(-1, None)):
    return joblib.Parallel(2, batch_size=3)(refill(buffer, numbers, part)) == numbers
with joblib.parallel_config("headroom"):
    for buffer in (numpy.zeros(3), numpy.zeros(100_000), numpy.zeros(1_000_000), [0.5] * 100_000):
        print(results(buffer, [1, 2, 2, 2, *range(20)]), results(buffer, [7] * 9), end=" ")
        print(results(buffer, [1, 1, 1, 2, 3, 1], slice(-1, None, -10)), results(buffer, [1, 1, 1, 2]), end=" ")
        print(results(buffer, [1, 1, 1, 2, 1]))
"""
        done = run(self.project({"requirements.txt": "numpy\njoblib"}), code)
        self.expect(done, "\n".join(["True True True True True"] * 4))

    def test_joblib_reads_a_constant_argument_once_for_each_parallel(self) -> None:
        code = """
import joblib, headroom_cluster.joblib
class Table:
    reads = 0
    def __reduce__(self):
        Table.reads += 1
        return bytes, (bytes(100_000),)
def reads(calls, table=Table()):
    Table.reads = 0
    assert joblib.Parallel(2)(joblib.delayed(len)(table) for _ in range(calls)) == [100_000] * calls
    return Table.reads
for is_constant in (False, True):
    with joblib.parallel_config("headroom", constant_arguments=is_constant):
        few = reads(2)
        print(few > 0, reads(20) > few)
"""
        self.expect(run(self.project({"requirements.txt": "joblib"}), code), "True True\nTrue False")

    def test_joblib_s_generators_can_be_chained_abandoned_and_exit(self) -> None:
        code = """
import joblib, time, warnings, headroom_cluster.joblib
from joblib import Parallel, delayed
warnings.simplefilter("ignore", UserWarning)
def fail_late(error):
    yield from (delayed(abs)(number) for number in range(30))
    raise error
with joblib.parallel_config("headroom"):
    first = Parallel(2, return_as="generator")(delayed(abs)(number) for number in range(20))
    print(sum(Parallel(2)(delayed(abs)(number) for number in first)))
    reused = Parallel(4, return_as="generator", pre_dispatch=4, batch_size=1)
    for _ in range(3):
        abandoned = reused(delayed(time.sleep)(number and 1) for number in range(100))
        next(abandoned)
        time.sleep(0.2)
        abandoned.close()
        print(*reused(delayed(abs)(number) for number in range(2)))
    for kind in (SystemExit, KeyboardInterrupt):
        try:
            Parallel(2)(fail_late(kind(7)))
        except kind as error:
            print(error)
"""
        self.expect(run(self.project({"requirements.txt": "joblib"}), code), "190\n0 1\n0 1\n0 1\n7\n7")

    def test_a_class_that_comes_back_keeps_its_globals(self) -> None:
        code = """
from headroom_cluster import Executor
FACTOR = 1
class Registered(Exception):
    subclasses = []
    def __init_subclass__(cls):
        cls.subclasses.append(cls.__name__)
class Model(Registered):
    def scale(self):
        return FACTOR
def fail():
    raise Model()
def make_class():
    return type("Made", (), {"scale": lambda self: 5})()
with Executor() as cluster:
    model = cluster.submit(Model).result()
    error = cluster.submit(fail).exception()
    FACTOR = 2
    print(type(model) is Model, model.scale(), error.scale(), cluster.submit(model.scale).result())
    print(cluster.submit(make_class).result().scale(), *Registered.subclasses)
"""
        self.expect(run(self.project({"requirements.txt": ""}), code), "True 2 2 2\n5 Model")

    def test_joblib_keeps_to_n_jobs(self) -> None:
        code = """
import joblib, time, headroom_cluster.joblib
with joblib.parallel_config("headroom"):
    spans = joblib.Parallel(2)(joblib.delayed(lambda: (time.time(), time.sleep(1) or time.time()))() for _ in range(12))
print(len(spans), max(sum(start <= at < end for start, end in spans) for at, _ in spans) <= 2)
"""
        self.expect(run(self.project({"requirements.txt": "joblib"}), code), "12 True")

    def test_joblib_refuses_to_lose_what_a_call_writes_to_a_mapped_file(self) -> None:
        code = """
import joblib, numpy, headroom_cluster.joblib
mapped = numpy.memmap("mapped", mode="w+", shape=100_000)
mapped[0] = 7
with joblib.parallel_config("headroom"):
    print(*joblib.Parallel()([joblib.delayed(numpy.sum)(mapped)]))
    for target in (mapped, mapped[::2], numpy.asarray(mapped)[:5], mapped + 1):
        try:
            print(*joblib.Parallel()([joblib.delayed(lambda: target.fill(1))()]))
        except ValueError as error:
            print("read-only" in str(error))
"""
        self.expect(run(self.project({"requirements.txt": "numpy\njoblib"}), code), "7\nTrue\nTrue\nTrue\nNone")

    def test_an_edit_of_a_local_package_is_installed(self) -> None:
        project = "[project]\nname = 'top'\nversion = '1'\ndependencies = ['model']\n"
        files = {
            "pyproject.toml": project + "[tool.uv.sources]\nmodel = { path = 'lib' }",
            "of_wheels.txt": "--find-links wheels\nmodel",
            "lib/pyproject.toml": PYPROJECT,
            "lib/src/model/__init__.py": "",
        }
        folder = self.project(files)
        build = [sys.executable, "-m", "flit_core.wheel", "--outdir", "wheels", "lib"]
        for value in ("1", "2"):
            (folder / "lib/src/model/__init__.py").write_text(f"VALUE = {value}")
            subprocess.run(build, cwd=folder, check=True, capture_output=True)
            (wheel,) = (folder / "wheels").iterdir()
            (folder / "of_variable.txt").write_text("./${FOLDER}/" + wheel.name)
            shutil.copytree(folder / "wheels", folder / f"wheels{value}")
            for file in ("pyproject.toml", "of_wheels.txt", "of_variable.txt"):
                options = f"directory='.', requirements={file!r}, env={{'FOLDER': 'wheels{value}'}}"
                self.expect(evaluate(folder, "__import__('model').VALUE", options), value)


unittest.main()
