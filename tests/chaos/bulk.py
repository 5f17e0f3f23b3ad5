"""An operator who cancels, retries and rolls back labelled runs in bulk, with the real commands, while faults happen."""

import contextlib
import itertools
import random
import subprocess
import threading

import repairs

OPERATOR = "bulk-operator"
BATCHES = 3
ACTIONS = (("cancel",), ("retry", "--status", "failed"), ("retry", "--status", "cancelled"))


def accepted(verb, outcome):
    return f"from holdfast.requests q where requested_by = '{OPERATOR}' and verb = '{verb}' and outcome = '{outcome}'"


QUERIES = {
    "a bulk action on a run outside its filter": f"""
        select task_id from holdfast.requests where requested_by = '{OPERATOR}' and not task_id ^@ 'batch-'""",
    "a bulk retry of a run that had succeeded": f"""
        select q.task_id {accepted("retry", "created")} and exists (
            select from holdfast.agent_runs n join holdfast.agent_runs p on p.run_id = n.prev_run_id
            where n.run_id = q.run_id and p.status = 'succeeded')""",
    "a parent that went on after a bulk cancel of its children": """
        select r.task_id from holdfast.agent_runs r join holdfast.run_data d using (run_id)
        where r.task_id ^@ 'batch-family-' and r.status = 'succeeded' and d.output -> 'operations' ? 'failed_final'""",
}
SEEN = {
    "bulk cancel of a parent": f"""
        select count(*) {accepted("cancel", "cancelled")} and run_id in (select parent_run_id from holdfast.child_runs)""",
    "bulk retry of a parent": f"select count(*) {accepted('retry', 'created')} and task_id ^@ 'batch-family-'",
    "bulk cancel": "select count(*) " + accepted("cancel", "cancelled"),
    "bulk retry": "select count(*) " + accepted("retry", "created"),
    "keyed run with a deadline": """
        select count(*) from holdfast.agent_runs join holdfast.keyed_runs using (run_id) where deadline is not null""",
}


class Operator:
    name = OPERATOR

    def __init__(self, world):
        self.world, self.stopping = world, threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def start(self):
        self.thread.start()

    def stop(self):
        self.stopping.set()
        self.thread.join()

    def _command(self, *words, acts=True):
        """Returns the output, which is empty if a fault stalls the command."""
        world = self.world
        command = [world.binary, *words, "--config", world.config(False), "--set", f"postgres.dsn={world.stack.pg.dsn}"]
        command += ["--reason", "chaos", "--by", self.name] if acts else []
        with contextlib.suppress(subprocess.TimeoutExpired):
            done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
            if done.returncode not in (0, 1, 2):
                world.trouble.append(f"{' '.join(words[:2])} ended with {done.returncode}: {done.stderr[-300:]}")
            return done.stdout
        return ""

    def _run(self):
        rng = random.Random(0)
        for batch, action in itertools.cycle(itertools.product(range(BATCHES), ACTIONS)):
            if self.stopping.wait(0.5):
                return
            self._command("bulk", *action, "--label", f"batch={batch}", "--limit", "5")
            if action == ACTIONS[0]:
                repairs.repair(self._command, rng)
