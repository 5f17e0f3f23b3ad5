"""What a person says of an effect whose undoing failed: it is gone, or it stands. Nobody guesses it, and the next run acts on it."""
import psycopg
import pytest

from database import intent, item
from operation_states import POLICIES, adopted, claimed, failed_undos, send_time_over, undo
from verbs import answered, cancel_operation, claim, close_undo, compensate, converge, planned, said, undo_refused


def undo_has_failed(db, how, **members):
    """An effect of a cancelled run that its remote did not undo: (its run, the effect)."""
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"], **members)
    [c] = claim(db, one)
    db.cancel(run_id=got.run_id)
    answered(db, c)
    if how == "refused":
        undo_refused(db, undo(one))
    else:
        [undoing] = compensate(db, undo(one))
        if how == "cancelled":  # by a person, who has undone it by hand, or not
            [done] = cancel_operation(db, {"operation_id": undoing.operation_id, "revision": db.operation(undoing.operation_id).revision})
            assert done.outcome == "cancelled", done
        else:
            answered(db, claim(db)[0], "failed_final", digest="sha256:u")
    assert [f[2] for f in failed_undos(db)] == [how]
    return got, one


def retried(db, run_id):
    """The step again in a new run of the submission: (its run, the new operation, what it was adopted from)."""
    [made] = db.retry(run_id=run_id)
    assert made.outcome == "created", made
    [new] = db.acquire("pod", made.run_id)
    mine = intent(new, "s", declaration=POLICIES["compensate"])
    [done] = db.commit(item(new, "pod", intents=[mine]))
    assert done.outcome == "ok"
    return new, mine["operation_id"], db.operation(mine["operation_id"]).adopted_from


@pytest.mark.parametrize("how", ["refused", "failed_final", "cancelled"])
@pytest.mark.parametrize("word", ["gone", "stands"])
def test_what_a_person_undid_is_done_again_and_what_stands_is_not(db, how, word):
    got, one = undo_has_failed(db, how)
    [no] = db.retry(run_id=got.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [one]), "nobody has said yet what is the case"
    assert close_undo(db, one, word).outcome == "ok"
    [kept] = [e.detail for e in db.sql("SELECT detail FROM @schema@.operation_evidence WHERE operation_id = %s AND kind = 'manual'", one)]
    assert (kept["effect"], kept["who"], kept["why"], kept["evidence"]) == (word, "ann", "looked", {"seen": "line 7"})
    new, mine, adopted_from = retried(db, got.run_id)
    assert adopted_from == (one if word == "stands" else None)
    assert said_of_effects(new)[one] == word, "the handler sees it beside `succeeded`"


def said_of_effects(got):
    return {o["operation_id"]: o.get("effect") for run in got.earlier for o in run["operations"]}


def test_who_allows_what_is_unsettled_does_not_count_on_what_nobody_has_looked_at(db):
    got, one = undo_has_failed(db, "failed_final")
    [made] = db.retry(run_id=got.run_id, allow_unsettled=True)
    [new] = db.acquire("pod", made.run_id)
    [done] = db.commit(item(new, "pod", intents=[intent(new, "s")]))
    assert (made.outcome, done.adopted) == ("created", None)


def test_what_is_gone_has_another_key_when_it_is_done_again(db):
    """With key_scope = submission the remote would answer what it answered then, and do nothing."""
    got, one = undo_has_failed(db, "refused")
    close_undo(db, one, "gone")
    [new] = db.acquire("pod", db.retry(run_id=got.run_id)[0].run_id)
    mine = intent(new, "s", external_key=one)
    [done] = db.commit(item(new, "pod", intents=[mine]))
    assert done.outcome == "ok" and db.operation(mine["operation_id"]).external_key == mine["operation_id"]


def test_who_finds_out_better_says_so_but_nothing_is_gone_that_a_run_counts_on(db):
    got, one = undo_has_failed(db, "refused")
    close_undo(db, one, "stands")
    new, mine, adopted_from = retried(db, got.run_id)
    assert adopted_from == one
    no = close_undo(db, one, "gone")
    assert (no.outcome, no.detail) == ("not_allowed", f"run {new.run_id} of the same submission depends on its effect")
    db.cancel(run_id=new.run_id)
    assert close_undo(db, one, "gone").outcome == "ok"
    last, _, adopted_from = retried(db, new.run_id)
    assert adopted_from is None and said_of_effects(last) == {one: "gone", mine: "gone"}, "under each of its names"
    for name in (one, mine):
        [no] = compensate(db, undo(name))
        assert (no.outcome, no.detail) == ("not_allowed", "an operator recorded that its effect is gone")


def test_what_is_gone_under_its_adopters_name_is_gone(db):
    one, new = adopted(db)
    db.cancel(run_id=new.run_id)
    mine = f"default/{new.run_id}/s/1"
    [done] = compensate(db, undo(mine))
    assert done.outcome == "registered", done
    answered(db, claim(db, done.operation_id)[0], "failed_final", digest="sha256:u")
    [no] = db.retry(run_id=new.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [mine])
    assert close_undo(db, mine, "gone").outcome == "ok"
    assert retried(db, new.run_id)[2] is None


@pytest.mark.parametrize("word", ["gone", "stands"])
def test_that_a_cancel_was_accepted_is_no_word_on_an_effect_that_succeeded(db, word):
    got, one, c = claimed(db, POLICIES["remote_cancel"])
    send_time_over(db)
    [asked] = compensate(db, undo(one, "remote_cancel", "stop"))
    answered(db, claim(db, asked.operation_id)[0], digest="sha256:u")
    assert failed_undos(db) == [], "the effect is in doubt, and shown as such"
    answered(db, c)
    assert failed_undos(db) == [(one, "remote_cancel", "accepted", asked.operation_id)], "what retry waits for is shown"
    [no] = db.retry(run_id=got.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [one])
    assert close_undo(db, one, word).outcome == "ok" and failed_undos(db) == []
    assert retried(db, got.run_id)[2] == (one if word == "stands" else None)


@pytest.mark.parametrize("word", ["gone", "stands"])
def test_a_new_run_waits_for_what_undoes_an_effect_of_any_run_before(db, word):
    """Else it had it a second time, where that is refused."""
    one, new = adopted(db)
    db.cancel(run_id=new.run_id)
    [undoing] = compensate(db, undo(one))
    def unsettled():
        [no] = db.retry(run_id=new.run_id)
        return no.outcome, no.unsettled
    assert unsettled() == ("unsettled_operations", [undoing.operation_id])
    [c] = claim(db, undoing.operation_id)
    assert unsettled() == ("unsettled_operations", [undoing.operation_id])
    answered(db, c, "failed_final", digest="sha256:u")
    assert unsettled() == ("unsettled_operations", [one])
    assert close_undo(db, one, word).outcome == "ok"
    assert retried(db, new.run_id)[2] == (one if word == "stands" else None)


def test_the_word_is_about_an_effect_that_is_known(db):
    got, one, c = claimed(db, POLICIES["remote_cancel"])
    said(db, "record_unknown", c)
    undo_refused(db, undo(one, "remote_cancel", "stop"))
    no = close_undo(db, one, "gone")
    assert (no.outcome, no.detail) == ("not_allowed", "its outcome is unknown; run holdfast op resolve first")
    assert [f[0] for f in failed_undos(db)] == [one]
    converge(db, {"operation_id": one, "attempt": 1, "owner": "d1", "verdict": "failed_final"})
    assert failed_undos(db) == [], "there is nothing to be undone"
    assert close_undo(db, one, "gone").detail == "it had no effect"
    assert db.retry(run_id=got.run_id)[0].outcome == "created"


@pytest.mark.parametrize("word", [None, "", "undone"])
def test_no_word_is_guessed(db, word):
    _, one = undo_has_failed(db, "refused")
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        close_undo(db, one, word)
    assert len(failed_undos(db)) == 1
