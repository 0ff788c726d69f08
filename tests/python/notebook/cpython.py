"""Runs CPython's generic tests of executors, `wait` and `as_completed`, from the directory of its package `test`."""

import importlib
import sys
import time
import unittest

import cloudpickle
from headroom_cluster import Executor

importlib.import_module("test").__path__.insert(0, sys.argv[1])
generic = importlib.import_module("test.test_concurrent_futures")
# The nodes do not have that module.
cloudpickle.register_pickle_by_value(generic)


class WithExecutor(unittest.TestCase):
    executor_type = Executor
    worker_count = 5

    def setUp(self) -> None:
        self.executor = Executor(self.worker_count)
        # The tests assume that five calls can run at once.
        futures = [self.executor.submit(time.sleep, 4) for _ in range(self.worker_count)]
        self.assertEqual([future.result() for future in futures], [None] * self.worker_count)

    def tearDown(self) -> None:
        self.executor.shutdown(cancel_futures=True)


suite = unittest.TestSuite()
for name in ("ExecutorTest", "WaitTests", "AsCompletedTests"):
    case = type(name, (getattr(generic, name), WithExecutor), {})
    suite.addTests(unittest.defaultTestLoader.loadTestsFromTestCase(case))
result = unittest.TextTestRunner(sys.stdout).run(suite)
sys.exit(not (result.wasSuccessful() and result.testsRun >= 22))
