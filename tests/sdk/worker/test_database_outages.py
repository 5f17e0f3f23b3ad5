"""Connected workers while PostgreSQL is away or full."""

import contextlib

import pytest
from psycopg.conninfo import make_conninfo

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.connecting import begin, unblock, with_socket
from tests.sdk.fleet import add_pod, all_notes, unknown_attempts, with_balancer
from tests.sdk.languages import LANGUAGES, command, worker
from tests.sdk.remote import PRODUCTION, serving

pytestmark = pytest.mark.timeout(900)


def with_login(site, setup, *arguments):
    setup(site, *arguments)
    site.db.sql(f"CREATE ROLE {site.database} LOGIN IN ROLE holdfast_worker")
    site.settings["postgres.dsn"] = make_conninfo(site.pod_dsn, user=site.database)


def disconnect(site, attribute):
    site.db.sql(f"ALTER ROLE {site.database} {attribute}")
    site.db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s", site.database)


@contextlib.contextmanager
def outage(site):
    disconnect(site, "NOLOGIN")
    yield
    site.until("NOT EXISTS (SELECT FROM holdfast.worker_leases WHERE expires_at > now())")
    site.db.sql(f"ALTER ROLE {site.database} LOGIN")


@pytest.mark.full_except("tcp-python")
@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("transport", ["tcp", "unix"])
def test_a_step_blocks_its_next_attempt_and_its_key_after_its_lease_has_expired(
    request, new_site, tmp_path, transport, language
):
    with new_site(tmp_path, with_login, with_balancer if transport == "tcp" else with_socket) as site:
        settings = PRODUCTION | {"dispatch.claim_ttl_ms": 5000}
        add_pod(site, settings) if transport == "tcp" else site.start(settings)
        with serving(site, command(request, language, "fleet"), PREFIX="a"):
            work = {name: begin(site, "a_step", name, {}, concurrency_key=name) for name in ("long", "short")}
            work["call"] = begin(site, "a_call", "call", {})
            begin(site, "a_step", "cancelled", {}, concurrency_key="k")
            work["next"] = site.client.submit("a_step", {}, task_id="next", concurrency_key="k")
            with outage(site):
                unblock(site, "short")
                site.db.cancel(task="cancelled")
            work["short"].result(PATIENCE)
            site.until("up_at > down_at AND now() > up_at + wait + interval '2 s' FROM holdfast.availability")
            assert (all_notes(site, "long"), all_notes(site, "next")) == (["began"], [])
            for name in *work, "cancelled":
                unblock(site, name)
            assert all(submission.result(PATIENCE) for submission in work.values())
            assert all_notes(site, "long") == ["began", "returned"] * 2 and not unknown_attempts(site)


@pytest.mark.full
def test_a_pod_without_all_its_connections_gives_way_and_returns(request, new_site, tmp_path):
    with new_site(tmp_path, with_login, with_worker, "PREFIX=a " + worker(request, "python", "fleet")) as site:

        def connections():
            return site.db.one("SELECT count(*) FROM pg_stat_activity WHERE usename = %s", site.database)

        def serve():
            submissions = [site.client.submit("a_nap", {}) for _ in range(30)]
            return {submission.result(PATIENCE) for submission in submissions}

        pods = [site.start(), site.start()]
        wait_until(lambda: len(serve()) == 2, PATIENCE, "both pods")
        disconnect(site, f"CONNECTION LIMIT {connections() * 2 // 3}")
        serve()
        wait_until(lambda: any(pod.events("postgres.connections_given_back") for pod in pods), PATIENCE, "one pod")
        assert len(serve()) == 1
        site.db.sql(f"ALTER ROLE {site.database} CONNECTION LIMIT -1")
        wait_until(lambda: len(serve()) == 2, PATIENCE, "both pods", every=1)


@pytest.mark.full
def test_a_pod_gives_way_whatever_error_refuses_a_connection(request, new_site, tmp_path):
    with new_site(tmp_path, with_login, with_worker, "PREFIX=a " + worker(request, "python", "fleet")) as site:
        pod = site.start()
        site.client.submit("a_nap", {}).result(PATIENCE)
        site.db.sql(f"ALTER ROLE {site.database} NOLOGIN")
        sessions = f"FROM pg_stat_activity WHERE usename = '{site.database}'"
        site.db.sql(f"SELECT pg_terminate_backend(pid) FROM (SELECT pid {sessions} ORDER BY pid OFFSET 3) s")
        pod.await_events("postgres.connections_given_back", PATIENCE)
        site.db.sql(f"ALTER ROLE {site.database} LOGIN")
        site.client.submit("a_nap", {}).result(PATIENCE)
