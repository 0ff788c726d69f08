"""Finds the leading allocator through ZooKeeper, and follows to the next one while a task runs."""

import os
import sys
import time

from framework import Framework, command, equal

go = sys.argv[2]
framework = Framework("follow", failover_timeout=3600.0)
framework.launch(framework.offer(), command("t", "until [ -e %s ]; do sleep 0.1; done" % go))
framework.until("t", "TASK_RUNNING")
print("runs", flush=True)
framework.wait("another leader", lambda: "reregistered" in framework.registrations)
print("follows", flush=True)
while not os.path.exists(go):
    time.sleep(0.1)
framework.until("t", "TASK_FINISHED")
equal([u["state"] for u in framework.updates if u["state"] == "TASK_LOST"], [])
# The next leader offers resources to it, too.
framework.driver.reviveOffers()
framework.launch(framework.offer(), command("u", "true"))
framework.until("u", "TASK_FINISHED")
framework.stop()
