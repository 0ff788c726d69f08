"""A pymesos scheduler that stores all events, so that a test can read them in order."""

import getpass
import sys
import threading
import time

from pymesos import MesosSchedulerDriver, Scheduler

# Much longer than any step takes, also on a busy machine.
LONG_S = 170
ENDS = {"TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR", "TASK_LOST"}


class Framework(Scheduler):
    def __init__(self, name, framework_id=None, **info):
        self.changed = threading.Condition()
        self.id = None
        self.master = None
        self.registrations = []
        self.offers = {}
        self.updates = []
        self.messages = []
        self.failures = []
        self.errors = []
        info = dict(dict(user=getpass.getuser(), name=name, hostname="localhost"), **info)
        if framework_id:
            info["id"] = {"value": framework_id}
            self.id = framework_id
        self.driver = MesosSchedulerDriver(self, info, sys.argv[1])
        self.driver.start()
        self.wait("registered", lambda: self.registrations)

    # Callbacks, which the driver calls on its own thread.

    def _note(self, change):
        with self.changed:
            change()
            self.changed.notify_all()

    def registered(self, driver, framework_id, master):
        self.id, self.master = framework_id["value"], master
        self._note(lambda: self.registrations.append("registered"))

    def reregistered(self, driver, master):
        self.master = master

        def change():
            # Offers of the previous session are no longer valid.
            self.offers.clear()
            self.registrations.append("reregistered")

        self._note(change)

    def resourceOffers(self, driver, offers):
        self._note(lambda: self.offers.update((o["id"]["value"], o) for o in offers))

    def offerRescinded(self, driver, offer_id):
        self._note(lambda: self.offers.pop(offer_id["value"], None))

    def statusUpdate(self, driver, status):
        self._note(lambda: self.updates.append(status))

    def frameworkMessage(self, driver, executor_id, agent_id, message):
        self._note(lambda: self.messages.append(message))

    def executorLost(self, driver, executor_id, agent_id, status):
        self._note(lambda: self.failures.append((executor_id["value"], status)))

    def slaveLost(self, driver, agent_id):
        self._note(lambda: self.failures.append((agent_id["value"], None)))

    def error(self, driver, message):
        self._note(lambda: self.errors.append(message))
        # Otherwise the driver would subscribe again and take the framework back.
        driver.stop(failover=True)

    # Methods for tests.

    def wait(self, what, look):
        """Waits until `look` returns a true value, and returns it."""
        deadline = time.monotonic() + LONG_S
        with self.changed:
            while True:
                found = look()
                if found:
                    return found
                if time.monotonic() > deadline:
                    raise AssertionError("timed out waiting for %s; %s" % (what, self.__dict__))
                self.changed.wait(0.2)

    def offer(self, fits=lambda offer: True):
        """Waits for an offer that fits and removes it from `offers`."""

        def take():
            return next((self.offers.pop(i) for i, o in list(self.offers.items()) if fits(o)), None)

        return self.wait("an offer", take)

    def decline(self, offer, refuse_s):
        self.driver.declineOffer(offer["id"], {"refuse_seconds": refuse_s})

    def launch(self, offer, *tasks):
        """Launches tasks. The rest of the offer is offered again at once."""
        for task in tasks:
            task["agent_id"] = offer["agent_id"]
        self.driver.launchTasks(offer["id"], list(tasks), {"refuse_seconds": 0})

    def state(self, name):
        """The last state of a task that its agent reported. Ignores answers to reconciliation."""
        told = [u["state"] for u in self.updates if u["task_id"]["value"] == name and "uuid" in u]
        return told[-1] if told else None

    def until(self, name, state):
        """Waits until a task reaches a state, and returns the update."""

        def told():
            updates = [u for u in self.updates if u["task_id"]["value"] == name]
            ended = [u for u in updates if u["state"] in ENDS and u["state"] != state]
            assert not ended, ended
            return next((u for u in updates if u["state"] == state), None)

        return self.wait("%s is %s" % (name, state), told)

    def place(self, name):
        """The container of a running task, the parent container, the executor and the addresses."""
        update = self.until(name, "TASK_RUNNING")
        status = update["container_status"]
        container, networks = status["container_id"], status["network_infos"]
        parent = container.get("parent", {}).get("value")
        addresses = [a["ip_address"] for n in networks for a in n["ip_addresses"]]
        return container["value"], parent, update["executor_id"]["value"], addresses

    def stop(self, failover=False):
        self.driver.stop(failover=failover)
        self.driver.join()


def scalar(resource, amount):
    return {"name": resource, "type": "SCALAR", "scalar": {"value": amount}}


def amount(offer, resource):
    return sum(r["scalar"]["value"] for r in offer["resources"] if r["name"] == resource)


def task(name, cpus=0.1, mem=32, **more):
    resources = [scalar("cpus", cpus), scalar("mem", mem)]
    return dict(dict(task_id={"value": name}, name=name, resources=resources), **more)


def command(name, line, env=None, **more):
    variables = [{"name": key, "value": value} for key, value in (env or {}).items()]
    info = {"value": line, "environment": {"variables": variables}}
    return task(name, command=info, **more)


def equal(is_so, should_be):
    assert is_so == should_be, "%r is not %r" % (is_so, should_be)
