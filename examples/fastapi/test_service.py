"""Tests a route and its task. DATABASE_URL names a database without holdfast."""

from fastapi.testclient import TestClient
from service import app, engine, web

from holdfast.testing import Recorder, Runner


def test_an_order_is_billed():
    with TestClient(web) as client, Recorder(Runner(app), engine) as recorder:
        client.post("/orders?cents=1999")
        [run] = recorder.run_enqueued()
        assert run.result() == 1999
