"""What an event of a busy key costs."""

import flow_calls
from database import item
from plain_work import PlainWork, counts


class BusyKey(PlainWork):
    def run(self, kind, count):
        if kind != "event":
            return super().run(kind, count)
        for _ in range(count):
            [done] = self.db.commit(item(self.holder, "pod", finish="succeeded", output={}), dispatcher="d")
            [self.holder] = self.db.acquire("pod", done.detail)
        return None


def test_an_event_of_a_busy_entity_takes_two_calls(db):
    work = BusyKey(db)
    flow_calls.declare(db, {"ordered": True, "stop_on_failure": True, "entity": True})
    flow_calls.submit(db, *(f"a{n}" for n in range(10)))
    [work.holder] = flow_calls.claim(db)
    work.run("event", 8)
    assert counts(work.plans("event", 1))["statements"] <= 36
