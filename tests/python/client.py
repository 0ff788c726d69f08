"""Uses the client as a signed-in person does. `lent_servers/python_client.rs` starts the cluster."""

import concurrent.futures
import json
import os
import ssl
import threading
import time
import traceback
import unittest
from pathlib import Path
from urllib.request import Request, urlopen

from headroom_cluster import ApiError, Client, Executor, HeadroomError, JobFailed, Options, sign_in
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
        fetched = {path.as_posix(): path.read_text() for path in job.fetch("all")}
        names = ["out/deep/a", "b"]
        self.assertEqual(fetched, {f"all/{at}/{name}": f"hello 7 {at}\n" for at in range(2) for name in names})
        single = Client().submit(line, options, outputs=["b"])
        single.wait()
        self.assertEqual(single.fetch("one"), [Path("one/b")])

    def test_a_failure_has_its_code_and_its_last_words(self) -> None:
        with self.assertRaisesRegex(JobFailed, "no such model") as raised:
            Client().submit("echo no such model >&2; exit 3").wait()
        self.assertEqual(raised.exception.exit_code, 3)

    def test_a_job_that_can_never_start_says_so(self) -> None:
        job = Client().submit("true", Options(cpus=1000))
        with self.assertWarnsRegex(UserWarning, "never"):
            self.assertRaises(TimeoutError, job.wait, 10)
        self.assertIn("revocable", Client().submit("true", Options(revocable=False)).why())

    def test_waiting_times_out_and_a_job_is_cancelled(self) -> None:
        job = Client().submit("sleep 600")
        self.assertRaises(TimeoutError, job.wait, 0.2)
        job.cancel()
        self.assertRaisesRegex(JobFailed, "cancelled", job.wait)


def invert(number: int) -> float:
    return 1 / number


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

    def test_an_exception_comes_in_its_place_with_its_traceback(self) -> None:
        with Executor() as executor:
            results = executor.map(invert, [1, 2, 4, 0, 5], chunksize=2)
            self.assertEqual([next(results) for _ in range(3)], [1, 0.5, 0.25])
            with self.assertRaises(ZeroDivisionError) as raised:
                next(results)
            self.assertIn("in invert", "".join(traceback.format_exception(raised.exception)))
            self.assertRaisesRegex(TypeError, "pickle", executor.submit(lambda: threading.Lock()).result)
            self.assertRaisesRegex(HeadroomError, "middle of a call", executor.submit(os._exit, 0).result)
            self.assertRaises(JobFailed, executor.submit(os._exit, 9).result)


unittest.main()
