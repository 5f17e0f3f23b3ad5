"""Tool calls through the ledger by one pod, and by libcurl alone, to a local server. Used by harness.py."""
import hashlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "tests", "sql"))
import usage  # noqa: E402
from database import Database, intent, item  # noqa: E402
from deployment import Deployment, execute  # noqa: E402

PER_RUN = 200
LIMIT_S = 120
DECLARATION = {"declared": True, "capability": "idempotency_key", "retention_ms": 3600000}


class Server:
    """bench/tool_server.c."""

    def __init__(self, programs, delay_ms):
        self.process = subprocess.Popen([os.path.join(programs, "bench", "tool_server"), str(delay_ms)], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.url = f"http://127.0.0.1:{json.loads(self.process.stdout.readline())['port']}/pay"

    def close(self):
        out, _ = self.process.communicate(timeout=20)
        return json.loads(out.splitlines()[-1])


def register(dsn, calls, declaration=DECLARATION):
    """Parked runs that wait for their calls."""
    db = Database(dsn)
    try:
        for first in range(0, calls, PER_RUN):
            [made] = db.submit(task=f"bench-{first}")
            [got] = db.acquire("bench/1", made.run_id)
            intents = []
            for number in range(first, min(first + PER_RUN, calls)):
                body = {"amount": "12.50", "step": f"s{number:06}"}
                text = json.dumps(body, separators=(",", ":"), sort_keys=True)
                intents.append(intent(got, f"s{number:06}", tool="pay", body=body, capability=declaration["capability"],
                                      declaration=declaration, digest="sha256:" + hashlib.sha256(text.encode()).hexdigest()))
            ids = [one["operation_id"] for one in intents]
            [done] = db.commit(item(got, "bench/1", intents=intents, wait_mode="all", waits=ids, release=True))
            if done.outcome != "ok":
                raise RuntimeError(f"the intents were not registered: {done}")
    finally:
        db.close()


def dispatch(holdfast, programs, stack, dsn, connection, calls, at_once, delay_ms, account):
    """One pod carries all of them; the rate is counted from its first claim to the last answer in the ledger."""
    server = Server(programs, delay_ms)
    settings = {
        "topics.partitions": "2",
        "topics.replication_factor": "1", "log.level": "warn", "pool.enabled": "false", "ingest.enabled": "false",
        "relay.enabled": "false", "dispatch.max_in_flight": str(at_once), "dispatch.batch": "500", "admin.listen": "",
        "tool.pay.url": server.url, "tool.pay.allow_private": "true", "tool.pay.max_in_flight": str(at_once),
        "tool.pay.capability": "idempotency_key", "tool.pay.retention_ms": "3600000"}
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, settings)
    execute(site.argv("topics", "apply"))
    with tempfile.TemporaryFile() as log:
        pod = subprocess.Popen(site.argv("run"), stdout=log, stderr=log)
        try:
            end = time.monotonic() + LIMIT_S
            # By the small indexes of what is open: counting what is done would be felt.
            is_open = "SELECT " + " OR ".join(f"EXISTS (SELECT FROM holdfast.tool_operations WHERE status = '{status}')"
                                              for status in ("prepared", "dispatching", "unknown"))
            while connection.execute(is_open).fetchone()[0]:
                if pod.poll() is not None or time.monotonic() > end:
                    log.seek(0)
                    raise RuntimeError(f"not all were carried, pod exit {pod.poll()}: {log.read()[-2000:]}")
                account.sample()
                time.sleep(0.5)  # a look costs the server something, too
            cpu, peak = usage.cpu_seconds({"pod": [pod.pid]})["pod"], usage.status(pod.pid, "VmHWM") // 1024
        finally:
            pod.send_signal(signal.SIGTERM)
            try:
                pod.wait(30)
            except subprocess.TimeoutExpired:
                pod.kill()
                pod.wait()
    served = server.close()
    done = connection.execute("SELECT count(*) FROM holdfast.tool_operations WHERE status = 'succeeded'").fetchone()[0]
    if done != calls:
        raise RuntimeError(f"{done} of {calls} operations succeeded")
    if served["requests"] != calls:
        raise RuntimeError(f"the server saw {served['requests']} requests for {calls} operations")
    seconds = float(connection.execute(
        "SELECT extract(epoch FROM (SELECT max(updated_at) FROM holdfast.tool_operations) - min(at)) "
        "FROM holdfast.operation_evidence WHERE kind = 'claimed'").fetchone()[0])
    return {"rate": calls / seconds, "work": calls, "client_cpu_s": round(cpu, 2), "client_peak_mib": peak,
            "most_at_once": served["most_at_once"]}


def bare(programs, calls, at_once, delay_ms, watched, account):
    server = Server(programs, delay_ms)
    out, cpu, peak = watched(account, [os.path.join(programs, "bench", "bare_calls"), server.url, str(calls), str(at_once)])
    server.close()
    return {"rate": json.loads(out.splitlines()[-1])["rate"], "work": calls, "client_cpu_s": cpu, "client_peak_mib": peak}
