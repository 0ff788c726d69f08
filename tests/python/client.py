"""Uses the client as a signed-in person does. `lent_servers/python_client.rs` starts the cluster."""

import io
import json
import os
import pickle
import ssl
import tarfile
import unittest
from pathlib import Path
from urllib.request import Request, urlopen

from headroom_cluster import ApiError, Client, HeadroomError, IncompleteResults, JobFailed, Options, sign_in
from headroom_cluster._archive import EntriesSkipped, unpack
from headroom_cluster._result_path import ResultPath
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate

ADDRESS = os.environ["ADDRESS"]
TOKEN = json.loads(Path("token").read_text())["secret"]


class Access(unittest.TestCase):
    def test_an_invitation_counts_once_and_only_whole(self) -> None:
        invitation = Path("invitation").read_text()
        self.assertRaisesRegex(HeadroomError, "was used", sign_in, invitation)
        self.assertRaisesRegex(HeadroomError, "mistyped", sign_in, invitation.replace("5050/", "5050/A"))
        self.assertEqual(Path(".config/headroom/python.json").stat().st_mode & 0o077, 0)

    def test_a_token_has_its_own_rights(self) -> None:
        job = Client(ADDRESS, token=TOKEN, ca="ca").submit(["id", "-un"])
        job.wait()
        self.assertEqual(job.logs(), "bob\n")
        self.assertRaises(ApiError, lambda: Client().job(job.number).logs())
        self.assertRaises(ApiError, Client, ADDRESS, token="wrong", ca="ca")
        self.assertRaisesRegex(HeadroomError, "not the cluster that you trust", Client, ADDRESS, token=TOKEN)

    def test_the_openapi_description_is_valid_and_fits_the_answers(self) -> None:
        def get(path: str) -> bytes:
            request = Request(f"https://{ADDRESS}{path}", headers={"Authorization": f"Bearer {TOKEN}"})
            with urlopen(request, context=ssl.create_default_context(cafile="ca")) as answer:
                return bytes(answer.read())

        api = json.loads(get("/v1/openapi.json"))
        validate(api)
        job = Client(ADDRESS, token=TOKEN, ca="ca").submit("true", array=2)
        job.wait()
        for schema in api["components"]["schemas"].values():
            schema["additionalProperties"] = False
        for path in ["/v1/jobs", "/v1/jobs/{job}", "/v1/jobs/{job}/tasks", "/v1/jobs/{job}/wait", "/v1/events"]:
            schema = api["paths"][path]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
            validator = Draft202012Validator({**schema, "components": api["components"]})
            validator.validate(json.loads(get(path.format(job=job.number))))
            self.assertFalse(validator.is_valid({"unknown": 1}))


class Jobs(unittest.TestCase):
    def test_a_folder_goes_and_results_return(self) -> None:
        Path("project/data").mkdir(parents=True)
        Path("project/data/größe.txt").write_text("7")
        Path("project/secret").touch()
        Path("project/.gitignore").write_text("secret\r\n", encoding="utf-16")
        line = "test ! -e secret && mkdir -p out/deep && echo $WORD $(cat data/*) $HEADROOM_INDEX | tee out/deep/a b"
        options = Options(directory="project", env={"WORD": "hello"})
        job = Client().submit(line, options, outputs=["out/deep", "b"], array=2)
        job.wait()
        self.assertEqual(Client().job(job.name).logs(index=1), "hello 7 1\n")
        self.assertRaisesRegex(HeadroomError, "is a task", Client().job, f"{job.name}-1")
        fetched = {path.as_posix(): path.read_text() for path in job.fetch("all")}
        names = ["out/deep/a", "b"]
        self.assertEqual(fetched, {f"all/{at}/{name}": f"hello 7 {at}\n" for at in range(2) for name in names})
        single = Client().submit(line, options, outputs=["b"])
        single.wait()
        self.assertEqual(single.fetch("one"), [Path("one/b")])

    def test_a_missing_result_is_named_after_the_others_are_copied(self) -> None:
        Path("app/env").mkdir(parents=True)
        Path("app/env/pyvenv.cfg").touch()
        with self.assertWarnsRegex(UserWarning, "leaves out env/"):
            line = "[ $HEADROOM_INDEX = 0 ] || ls > r"
            job = Client().submit(line, Options(directory="app"), outputs=["r"], array=2)
        self.assertRaisesRegex(JobFailed, "it wrote no r", job.wait)
        with self.assertRaisesRegex(IncompleteResults, "-0 on node.: r: the task has written nothing") as raised:
            job.fetch("some")
        self.assertEqual(raised.exception.fetched, [Path("some/1/r")])

        job = Client().submit(line, optional_outputs=["r"], array=2)
        job.wait()
        self.assertEqual(job.fetch("optional"), [Path("optional/1/r")])
        self.assertRaisesRegex(HeadroomError, "written nothing", job.read_result, "r", io.BytesIO(), index=0)

    def test_a_result_writes_only_to_its_own_path(self) -> None:
        Path("outside").mkdir()
        outside = str(Path("outside").resolve())
        for entries in (
            [("../../outside/a", tarfile.REGTYPE, "")],
            [("out", tarfile.SYMTYPE, outside)],
            [("out/link", tarfile.SYMTYPE, outside), ("out/link/a", tarfile.REGTYPE, "")],
            [("out/link", tarfile.SYMTYPE, outside), ("out/a", tarfile.LNKTYPE, "out/link/a")],
        ):
            file = io.BytesIO()
            with tarfile.open(fileobj=file, mode="w") as archive:
                for name, kind, target in entries:
                    entry = tarfile.TarInfo(name)
                    entry.type = kind
                    entry.linkname = target
                    archive.addfile(entry)
            self.assertRaises(HeadroomError, unpack, file, ResultPath("out", {}), Path("inside"), is_partial=False)
            self.assertEqual(os.listdir("inside") + os.listdir("outside"), [])

    def test_a_result_that_lacks_something_is_an_error_after_the_rest_is_copied(self) -> None:
        job = Client().submit("mkdir out; touch out/a; ln -s /no/such/file out/link", outputs=["out"])
        job.wait()
        with self.assertRaisesRegex(IncompleteResults, "out/link") as raised:
            job.fetch("linked")
        self.assertEqual(raised.exception.fetched, [Path("linked/out/a")])
        file = io.BytesIO()
        with tarfile.open(fileobj=file, mode="w") as archive:
            archive.addfile(tarfile.TarInfo("out/a"))
            pipe = tarfile.TarInfo("out/pipe")
            pipe.type = tarfile.FIFOTYPE
            archive.addfile(pipe)
        with self.assertRaisesRegex(EntriesSkipped, "out/pipe"):
            unpack(file, ResultPath("out", {}), Path("piped"), is_partial=False)
        self.assertEqual(os.listdir("piped/out"), ["a"])

    def test_a_failure_has_its_code_and_its_last_words(self) -> None:
        with self.assertRaisesRegex(JobFailed, "no such model") as raised:
            Client().submit("echo no such model >&2; exit 3").wait()
        self.assertEqual(pickle.loads(pickle.dumps(raised.exception)).exit_code, 3)

    def test_a_wrong_option_is_named(self) -> None:
        self.assertRaisesRegex(TypeError, "Options.memory_mib", Options, memory_mib="1GiB")
        self.assertRaisesRegex(TypeError, "number of tasks, not range", Client().submit, "true", array=range(0))
        self.assertRaisesRegex(TypeError, "'SEED'", Options, env={"SEED": 1})

    def test_a_failure_that_is_no_attempts_has_its_cause(self) -> None:
        job = Client().submit("exit 85", checkpoint="state")
        self.assertRaisesRegex(JobFailed, "has failed: the checkpoint of .* cannot be saved", job.wait)

    def test_a_job_that_can_never_start_says_so(self) -> None:
        with self.assertWarnsRegex(UserWarning, "never"):
            job = Client().submit("true", Options(cpus=1000))
        self.assertRaises(TimeoutError, job.wait, 1)
        self.assertIn("revocable", Client().submit("true", Options(revocable=False)).why())

    def test_waiting_times_out_and_a_job_is_cancelled(self) -> None:
        job = Client().submit("sleep 600")
        self.assertRaises(TimeoutError, job.wait, 0.2)
        job.cancel()
        self.assertRaisesRegex(JobFailed, "cancelled", job.wait)


unittest.main()
