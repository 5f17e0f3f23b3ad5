"""What a run of the sizing example costs from its submission to its purge, with indexes ten times PostgreSQL's cache."""

import base64
import contextlib
import json
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import harness
import psycopg
import stack as servers
import systems
from confluent_kafka import Producer
from deployment import Deployment

COLUMNS = ["WAL (kB)", "Disk (kB)", "WAL, 2 kB payloads", "Disk, 2 kB payloads", "Purged per second"]
# Few runs fall between two checkpoints, so that two rarely share a page of a random index, as in a real history.
RUNS, HISTORY, EXPIRED = 300, 400_000, 30_000
ORDERED = "(lpad(to_hex(holdfast.unix_ms(at)), 12, '0') || '7' || left(md5(random()::text), 19))::uuid"
TASK_IDS = {"Generated": ORDERED, "Random": "gen_random_uuid()"}
RUN_TABLES = ("run_data", "worker_leases", "run_journal", "run_events", "tool_operations", "operation_evidence")


class Site:
    """An installation on a PostgreSQL server of its own. `task_id` is an SQL expression of the time `at`."""

    def __init__(self, pg: Any, kafka: Any, settings: dict[str, str], task_id: str) -> None:
        self.pg, self.task_id = pg, task_id
        self.deployment = Deployment(harness.HOLDFAST, pg.dsn, kafka.bootstrap, settings | {"log.level": "error"})
        self.deployment.install()
        self.producer = Producer({"bootstrap.servers": kafka.bootstrap, "log_level": 0})

    def sql(self, text: str) -> Any:
        with psycopg.connect(self.pg.dsn, autocommit=True, options="-c search_path=holdfast -c jit=off") as db:
            result = db.execute(text)
            return result.fetchall()[0][0] if result.description else None

    def wait_for(self, condition: str) -> None:
        servers.wait_until(lambda: self.sql(f"SELECT {condition}"), 600, condition, every=0.5)

    @contextlib.contextmanager
    def pod(self) -> Iterator[None]:
        with systems.process(*self.deployment.argv("run")) as pod:
            yield
            pod.terminate()  # or the next pod would wait for this one's partitions
            pod.wait(60)

    def run(self, count: int, payload: int) -> None:
        times = f"(SELECT now() + n * interval '1 ms' FROM generate_series(1, {count}) n) t(at)"
        for task in self.sql(f"SELECT array_agg({self.task_id}::text) FROM {times}"):
            text = base64.b64encode(os.urandom(payload * 3 // 4)).decode()
            record = {"task_id": task, "request_id": task, "handler": "example", "input": {"text": text}}
            self.producer.produce(self.deployment.topic("tasks"), json.dumps(record), task)
            time.sleep(0.05)
        self.producer.flush()
        self.wait_for(f"count(*) = {count} FROM agent_runs WHERE created_at < now() AND status = 'succeeded'")
        self.wait_for("NOT EXISTS (TABLE outbox_events)")

    def copy(self, count: int, offset: str, *tables: str) -> None:
        """Copies the newest finished run, as if 500 runs a second had arrived from `offset` after now."""
        source = self.sql("SELECT run_id FROM agent_runs WHERE created_at < now() ORDER BY created_at DESC LIMIT 1")
        self.sql(f"""DROP TABLE IF EXISTS public.copies; CREATE UNLOGGED TABLE public.copies AS
            SELECT at, {ORDERED} AS run, {self.task_id}::text AS task
            FROM (SELECT now() + '{offset}' + n * interval '2 ms' FROM generate_series(1, {count}) n) t(at)""")
        keys = dict.fromkeys(("run_id", "first_run_id", "active_run_id"), "c.run")
        keys |= {"task_id": "c.task", "request_key": "replace(s.request_key, s.task_id, c.task)"}
        keys |= {"operation_id": f"replace(s.operation_id, '{source}', c.run::text)"}
        for table in tables:
            times = self.sql(f"""SELECT jsonb_object_agg(attname, atttypid = 'timestamptz'::regtype) FROM pg_attribute
                WHERE attrelid = '{table}'::regclass AND attnum > 0 AND NOT attisdropped AND attidentity = ''""")
            values = [keys.get(name, f"c.at + (s.{name} - s.{name})" if times[name] else f"s.{name}") for name in times]
            key = next(name for name in ("run_id", "active_run_id", "operation_id") if name in times)
            self.sql(f"""SET session_replication_role = replica;
                CREATE TEMPORARY TABLE source AS SELECT * FROM {table} WHERE strpos({key}::text, '{source}') > 0;
                INSERT INTO {table} ({", ".join(times)})
                SELECT r.* FROM public.copies c, LATERAL (SELECT {", ".join(values)} FROM source s OFFSET 0) r""")

    def add_history(self, count: int) -> None:
        """Fills the indexes on task and request IDs. These runs are dated tomorrow, so no policy purges them."""
        with self.pod():
            self.run(1, 0)
            self.copy(count, "1 day", "agent_runs", "agent_tasks", "requests")
            self.sql("INSERT INTO purged_runs SELECT run, task_key('default', task) FROM public.copies")
            self.purge()
        self.sql("VACUUM (FREEZE, ANALYZE)")
        pages = self.sql("SELECT sum(relpages) FROM pg_class WHERE relkind = 'i'")
        self.sql(f"ALTER SYSTEM SET shared_buffers = {max(256, pages // 10)}")
        self.pg.restart()

    def purge(self) -> None:
        self.sql("UPDATE control SET run_keep_ms = 1, request_keep_ms = 0, request_skew_ms = 5000")
        for table in "agent_runs", "requests":
            self.wait_for(f"min(created_at) > now() FROM {table}")
        self.wait_for("NOT EXISTS (SELECT FROM (TABLE purged_runs ORDER BY run_id LIMIT 1) p WHERE handler <> '')")
        self.sql("UPDATE control SET run_keep_ms = DEFAULT, request_keep_ms = DEFAULT, request_skew_ms = DEFAULT")

    def stored_bytes(self) -> int:
        """Live rows and index entries. File sizes would hide those that fit into free space."""
        return int(
            self.sql("""SELECT sum(s.tuple_len + 4 * s.tuple_count)
                FROM pg_class c, public.pgstattuple(c.oid) s
                WHERE relkind IN ('r', 'i', 't') AND relnamespace::regnamespace::text IN ('holdfast', 'pg_toast')""")
        )

    def life_kb(self, count: int, payload: int) -> list[float]:
        """WAL and disk of one run. Days would pass between the phases, so each begins with a checkpoint."""
        position = "SELECT pg_current_wal_insert_lsn() - '0/0'"
        stored, wal = self.stored_bytes(), self.sql(position)
        self.sql("CHECKPOINT")
        with self.pod():
            self.run(count, payload)
        self.vacuum()
        stored = self.stored_bytes() - stored
        with self.pod():
            self.purge()
        self.vacuum()
        return [float(total) / count / 1000 for total in (self.sql(position) - wal, stored)]

    def vacuum(self) -> None:
        for statement in "CHECKPOINT", "VACUUM (FREEZE, INDEX_CLEANUP ON)", "CHECKPOINT":
            self.sql(statement)

    def purge_rate(self, count: int) -> float:
        with self.pod():
            self.run(1, 0)
        self.copy(count, "-30 days -1 hour", "agent_runs", "agent_tasks", *RUN_TABLES)
        self.sql("DELETE FROM purge_scans")  # the copies are dated before its position
        self.sql("VACUUM ANALYZE")
        library = shutil.copy(systems.PROGRAMS / "libslow_reads.so", Path(self.pg.data))
        self.pg.environment = lambda: os.environ | {"LD_PRELOAD": library}
        self.pg.restart()
        marks = self.sql("SELECT array_agg(run ORDER BY at) FROM public.copies")
        with self.pod():
            self.wait_for(f"was_purged('{marks[0]}')")
            began = time.monotonic()
            self.wait_for(f"was_purged('{marks[-1]}')")
            self.wait_for("NOT EXISTS (TABLE purge_queue)")
            return count / (time.monotonic() - began)


def measure(settings: dict[str, str], size: float) -> dict[str, list[float]]:
    """The figures of COLUMNS, for each kind of task ID."""
    runs, history, expired = (max(10, round(count * size)) for count in (RUNS, HISTORY, EXPIRED))
    pg = {"durable": True, "settings": harness.PG_SETTINGS | {"autovacuum": "off", "checkpoint_timeout": "1h"}}
    figures = {}
    for name, task_id in TASK_IDS.items():
        with servers.Stack("pg", "kafka", pg=pg) as stack:
            site = Site(stack.pg, stack.kafka, settings, task_id)
            site.sql("CREATE EXTENSION pgstattuple SCHEMA public")
            site.add_history(history)
            figures[name] = [*site.life_kb(runs, 0), *site.life_kb(runs, 2000), site.purge_rate(expired)]
            print("capacity", name, figures[name], file=sys.stderr, flush=True)
    return figures
