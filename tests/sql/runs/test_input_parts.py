"""The runs of a chat share the large strings of their inputs and journals, and every reader gets the whole value."""

import base64
import json
import random

import pytest
from database import item
from psycopg.types.json import Jsonb
from retention_calls import call, dump, export, finish, plan, publish, purge, race, start
from verbs import signal
from workflow_calls import claim, commit, declare, due


def photo(seed, size=15_000):
    return base64.b64encode(random.Random(seed).randbytes(size)).decode()


A, B = photo(1), photo(2)
HISTORY = {"turns": [{"url": A}, {"url": B}]}


def end_turn(db, run, input):
    successor = {"run_id": str(db.one("SELECT @schema@.new_run_id()")), "input": input, "drop_earlier": True}
    [done] = db.commit(item(run, "pod", finish="succeeded", next=successor), dispatcher="d")
    assert done.outcome == "ok"


def turns(db, run, *inputs):
    for input in inputs:
        end_turn(db, run, input)
        [run] = claim(db)
        assert run.input == input
    return run


def holders(db):
    return {json.loads(f'"{row.value}"'): row.holders for row in db.sql("SELECT * FROM @schema@.input_parts")}


def sealed_values(db, part="input"):
    return db.sql("SELECT * FROM @iface@.sealed_values(%s, NULL, 100, 'k', true)", part)


def encrypt(db, row, part="input"):
    replace = "SELECT outcome FROM @iface@.sealed_replace(%s, %s::text[], %s::text[], %s::jsonb[])"
    return db.one(replace, part, [row.id], [row.mark], [Jsonb({"$sealed": "v1.k.m.n"})])


@pytest.mark.cost
def test_eleven_turns_write_a_photo_once(db):
    size = "SELECT sum(pg_table_size(relid)) FROM pg_stat_user_tables WHERE schemaname = '@schema@'"
    url, run = photo(0, 750_000), start(db)
    before = db.one(size)
    turns(db, run, *({"turns": [{"url": url}, *["Thanks."] * n]} for n in range(11)))
    assert db.one(size) - before < 2 * len(url)


def test_any_input_is_read_as_it_was_written(db):
    rng = random.Random(88)
    strings = [A, B, '"\\\n\x01é😀' * 3000, f'"{A}"', "", *("x" * n for n in (16371, 16372, 16383, 16384))]

    def value(depth):
        match rng.randrange(4 if depth else 2):
            case 0:
                return rng.choice(strings)
            case 1:
                return rng.choice([None, True, 1.5, 10**30, [], {}])
            case 2:
                return [value(depth - 1) for _ in range(3)]
        return {rng.choice(["a", "bb", "", A]): value(depth - 1) for _ in range(3)}

    run = turns(db, start(db), *({"turns": [value(3), value(3)]} for _ in range(25)))
    turns(db, run, {}, {})
    assert holders(db) == {}


def test_a_part_is_deleted_with_the_last_input_that_has_it(db):
    run = turns(db, start(db), HISTORY, HISTORY, {"turns": [B, B]})
    assert holders(db) == {A: 1, B: 2}
    turns(db, run, {"turns": [B]})
    assert holders(db) == {B: 2}


def test_a_purge_archives_whole_inputs_and_leaves_the_open_run_its_parts(db):
    run = turns(db, start(db), HISTORY, HISTORY)
    publish(db)
    archived = [json.loads(row.lines)["input"] for row in export(db, plan(db)["chains"])]
    assert HISTORY in archived
    assert purge(db) == 2 and holders(db) == {A: 1, B: 1}
    details = call(db, "admin_run_details", runs=[str(run.run_id)], input=True)
    assert details[str(run.run_id)]["input"] == HISTORY
    finish(db, run)
    publish(db)
    assert purge(db) == 1 and holders(db) == {}


def test_erasure_removes_the_parts_of_one_chat(db):
    turns(db, start(db, "other"), {"url": B})
    finish(db, turns(db, start(db), HISTORY, HISTORY))
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert A not in str(dump(db)) and holders(db) == {B: 1}


def test_encrypting_stored_inputs_leaves_no_plain_part(db):
    turns(db, start(db), HISTORY, HISTORY)
    rows = [row for row in sealed_values(db) if row.value == HISTORY]
    assert [encrypt(db, row) for row in rows] == ["replaced", "replaced"]
    assert A not in str(dump(db))
    assert [row.keys for row in sealed_values(db)].count(["k"]) == 2


def test_a_turn_stores_a_part_again_if_a_rekey_deletes_it_meanwhile(db):
    run = turns(db, start(db), HISTORY)
    [row] = [row for row in sealed_values(db) if row.value == HISTORY]
    race(db, lambda other: encrypt(other, row), lambda db: end_turn(db, run, HISTORY))
    assert claim(db)[0].input == HISTORY and holders(db) == {A: 1, B: 1}


def test_an_encrypted_input_stays_whole(db):
    turns(db, start(db), {"$sealed": f"v1.k.m.{A}"})
    assert holders(db) == {}


def test_a_failure_hook_a_replay_and_a_retry_get_the_whole_input(db):
    declare(db, on_failure="alert")
    run = turns(db, start(db), HISTORY)
    commit(db, run, finish="failed", output={"reason": "error"})
    assert [row.value["input"] for row in due(db)] == [HISTORY]
    assert db.one("SELECT input FROM @iface@.admin_histories(%s)", Jsonb({"failed": [str(run.run_id)]})) == HISTORY
    db.retry(task="t", new_run_id=db.one("SELECT @schema@.new_run_id()"))
    [retried] = claim(db)
    assert retried.input == HISTORY
    turns(db, retried, HISTORY, HISTORY)
    assert holders(db) == {A: 2, B: 2}


def answer(db, run, url):
    """Commits a message's two journal rows, as a chat's turn does, and returns their entries."""
    rows = [[{"type": "done", "value": json.dumps(value)}] for value in ({"url": url}, [url, "turn-start"])]
    signal(db, task=run.task_id, signal_id=str(run.run_id), payload={"url": url})
    commit(db, run, journal=rows[0], signals=[str(run.run_id)])
    commit(db, run, journal=rows[1])
    return rows


def test_a_turns_journal_shares_its_message_with_the_next_input(db):
    run = start(db)
    written = answer(db, run, A)
    turns(db, run, {"turns": [A]})
    assert holders(db) == {A: 3}
    assert A not in str(db.sql("SELECT entries FROM @schema@.run_journal"))
    replay = "SELECT journal FROM @iface@.step_history(%s, %s, '{NULL}', '{}', '{}')"
    for rows in (
        db.one(replay, [run.run_id], [run.revision]),
        call(db, "admin_journal", run=str(run.run_id))["rows"],
        call(db, "admin_reply_rows", run=str(run.run_id), revision=0)["rows"],
    ):
        assert [row["entries"] for row in rows] == written


def test_any_journal_is_read_as_it_was_written(db):
    rng, run = random.Random(88), start(db)
    answer(db, run, A)
    pieces = [A, B, '"', '"', "\\", "\\\n\x01é😀" * 2000, "", "x"]
    rows = [[{"value": "".join(rng.choices(pieces, k=8))}] for _ in range(25)]
    for row in rows:
        commit(db, run, journal=row)
    assert [row["entries"] for row in call(db, "admin_journal", run=str(run.run_id))["rows"][2:]] == rows


def test_the_journal_of_a_run_without_a_large_signal_stays_whole(db):
    commit(db, start(db), journal=[{"value": A}])
    assert holders(db) == {} and db.one("SELECT entries FROM @schema@.run_journal") == [{"value": A}]


def test_a_purge_archives_whole_journals_and_deletes_their_parts(db):
    run = start(db)
    written = answer(db, run, A)
    finish(db, run)
    publish(db)
    [archived] = export(db, plan(db)["chains"])
    assert [row["entries"] for row in json.loads(archived.lines)["journal"]] == written
    assert purge(db) == 1 and holders(db) == {}


def test_erasure_removes_the_parts_of_a_journal(db):
    run = start(db)
    answer(db, run, A)
    finish(db, run)
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert A not in str(dump(db))


def test_encrypting_a_stored_journal_leaves_no_plain_part(db):
    written = answer(db, start(db), A)
    rows = sealed_values(db, "journal")
    assert [row.value for row in rows] == written
    assert [encrypt(db, row, "journal") for row in rows] == ["replaced", "replaced"]
    assert holders(db) == {} and [row.keys for row in sealed_values(db, "journal")] == [["k"], ["k"]]
