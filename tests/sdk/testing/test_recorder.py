"""The Python recorder of enqueued tasks, on SQLite."""

from datetime import timedelta
from decimal import Decimal

import pytest

import holdfast
from holdfast.testing import EnqueuedTask, Recorder, Runner


@pytest.mark.parametrize("follows_commits", [True, False])
def test_each_task_id_runs_once(tmp_path, follows_commits):
    engine = pytest.importorskip("sqlalchemy").create_engine(f"sqlite:///{tmp_path}/db")
    app = holdfast.App()
    task, runner = app.task("double")(lambda ctx, given: given["price"] * 2), Runner(app)
    due, price = runner.now + timedelta(days=3), Decimal(2 if follows_commits else 1)
    with engine.connect() as db:
        with Recorder(runner, engine if follows_commits else None) as recorder:
            for n, end in enumerate([db.rollback, db.commit, db.commit], 1):
                holdfast.enqueue(db, task, {"price": Decimal(n)}, task_id="a", not_before=due)
                end()
            assert recorder.enqueued() == [EnqueuedTask("double", "a", {"price": price})]
            assert [run.result() for run in recorder.run_enqueued()] == [price * 2]
            assert (recorder.enqueued(), runner.now) == ([], due)
        with pytest.raises(holdfast.HoldfastError, match="not installed"):
            holdfast.enqueue(db, task)
