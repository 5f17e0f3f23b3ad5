"""What the ledger does, as one table for pods and for every SDK's test runner.

A case is a list of turns. A turn has an operator's command (operators.py), the task's state afterwards, and what was
executed meanwhile, in order; "!" marks a refusal. Before the command, it may replace the code or the faults.
"""

from dataclasses import dataclass

from tests.sdk.programs.recovery import (
    FAIL,
    ROLLBACK,
    THROW,
    attempt,
    both,
    call,
    child,
    hook,
    race,
    seq,
    start,
    step,
    wait,
)


@dataclass
class Turn:
    command: str
    state: str
    executed: str = ""
    code: list | None = None
    faults: dict | None = None


PAY, BOOK, MAIL, QUOTE, PACK = call("pay"), call("book"), call("mail"), step("quote"), step("pack")
RESERVE, CHARGE = step("reserve", 7, undo=True), call("charge", "pay", 8, undo=True)
REFUND = call("refund", "book")
NO_MAIL, NO_BOOK, FIXED = {"mail": "rejected"}, {"book": "rejected"}, {}
FAILED, UNDONE, CANCELLED_UNDONE = "failed gave_up", "failed gave_up, rolled back", "cancelled, rolled back"
CLEANUP, ALERT = attempt(MAIL, PACK, FAIL), call("alert", "notify")
FALLBACK, RETHROW = attempt(PAY, call("other", "mail", 2)), {"rethrow": True}
HANDLED = both(attempt(MAIL, BOOK), seq(wait(), PAY))

SORRY, BY_CALL = call("sorry", "mail", 2), "failed call_failed, rolled back"
REPORTING = [CHARGE, attempt(BOOK, SORRY) | RETHROW]

CASES = {
    # Outcomes of calls
    "an unknown outcome waits for an operator": [
        Turn("start plain", "running", "pay", [PAY, MAIL], {"pay": "lost"}),
        Turn("resolve pay", "succeeded", "mail"),
    ],
    "a call that is resolved as failed is sent by the retry": [
        Turn("start plain", "running", "pay", [PAY], {"pay": "lost"}),
        Turn("resolve_failed pay", "failed call_failed"),
        Turn("retry", "succeeded", "pay", faults=FIXED),
    ],
    "a key is sent again": [Turn("start plain", "succeeded", "keyed keyed", [call("keyed")], {"keyed": "lost_once"})],
    "a safe call uses its attempts": [
        Turn("start plain", "failed call_failed", "read read", [call("read")], {"read": "lost"})
    ],
    "a safe call cannot have an undo": [Turn("start plain", "failed decision_refused", "", [call("read", undo=True)])],
    "an accepted call is looked up": [
        Turn("start plain", "succeeded", "order", [call("order")], {"order": "accepted"})
    ],
    "a large result fails the run, and is not repeated": [
        Turn("start plain", "failed result_too_large", "small", [call("small")], {"small": "large"}),
        Turn("retry", "failed result_too_large"),
    ],
    "a large result fails a safe call": [
        Turn("start plain", "failed call_failed", "read", [call("read")], {"read": "large"})
    ],
    "a denied call needs a new approval": [
        Turn("start plain", "running", "", [call("wire")]),
        Turn("deny wire", "failed call_failed"),
        Turn("retry", "running"),
        Turn("approve wire", "succeeded", "wire"),
    ],
    "an approval expires": [Turn("start plain", "failed call_failed", "", [call("hurried")])],
    "cancellation withdraws an approval": [
        Turn("start plain", "running", "", [call("wire")]),
        Turn("cancel", "cancelled"),
        Turn("approve wire", "refused: cancelled"),
    ],
    "children with one key take turns": [
        Turn(
            "start plain",
            "running",
            "pay",
            [both(child("a", PAY, wait(), keyed=True), seq(wait(), child("b", BOOK, keyed=True)))],
        ),
        Turn("signal go", "running"),
        Turn("signal a/go", "succeeded", "book"),
    ],
    "each signal ends one wait": [
        Turn("start plain", "running", "", [wait(), PAY, wait(), BOOK]),
        Turn("signal go", "running", "pay"),
        Turn("signal go", "succeeded", "book"),
    ],
    "a losing branch starts nothing": [
        Turn("start plain", "running", "", [race(seq(wait("a"), PAY), wait("b")), wait()]),
        Turn("signal b", "running"),
        Turn("signal a", "running"),
        Turn("signal go", "succeeded"),
    ],
    "a losing branch withdraws its approval": [
        Turn("start plain", "running", "", [race(call("wire"), wait("b")), wait()]),
        Turn("signal b", "running"),
        Turn("approve wire", "refused: running"),
        Turn("signal go", "succeeded"),
    ],
    **{
        f"a retry replays the late failure of a losing {kind}": [
            Turn("start plain", "running", "pay", [losing, BOOK, MAIL], {"pay": "lost"} | NO_MAIL),
            Turn("signal late", "failed call_failed", "book mail!"),
            Turn("resolve_failed pay", "failed call_failed"),
            Turn("retry", "failed call_failed", "mail!", faults=NO_MAIL),
            Turn("retry", "failed call_failed", "mail!"),
            Turn("retry pay", "running", faults=FIXED),  # held, because the booking stands
            Turn("approve pay", "succeeded", "pay mail"),
        ]
        for kind, losing in {"branch": race(PAY, wait("late")), "handle": start("pay", raced=True)}.items()
    },
    "a retry replays the failure of a losing child that was cancelled": [
        Turn("start plain", "running", "", [race(child("a", wait(), PAY), wait("b")), BOOK, MAIL], NO_MAIL),
        Turn("signal b", "failed call_failed", "book mail!"),
        Turn("retry", "succeeded", "mail", faults=FIXED),
    ],
    "a retry does not ask again for the approval of a loser": [
        Turn("start plain", "running", "", [start("wire", raced=True), BOOK, wait()]),
        Turn("signal late", "running", "book"),
        Turn("cancel", "cancelled"),
        Turn("retry", "running"),
        Turn("approve wire", "refused: running"),
        Turn("signal go", "succeeded"),
    ],
    "a losing handle is withdrawn when the function returns": [
        Turn("start plain", "running", "", [start("wire", raced=True)]),
        Turn("signal late", "succeeded"),
        Turn("retry", "succeeded"),
    ],
    "a losing handle is withdrawn by a rollback": [
        Turn("start plain", "running", "pay", [PAY, start("wire", raced=True), ROLLBACK]),
        Turn("signal late", "succeeded, rolled back", "pay.compensate"),
    ],
    "a losing handle stays while the function runs": [
        Turn("start plain", "running", "", [start("wire", raced=True), MAIL, wait()]),
        Turn("signal late", "running", "mail"),
        Turn("approve wire", "running", "wire"),
    ],
    "a call that was never awaited stays": [
        Turn("start plain", "running", "", [start("wire"), race(wait("a"), wait("b"))]),
        Turn("signal a", "running"),
        Turn("approve wire", "succeeded", "wire"),
    ],
    # Attempts
    "a task declares its attempts": [Turn("start twice", "failed exception", "throw1 throw2-last", [THROW])],
    "a child has its own attempts": [
        Turn("start plain", "failed child_failed", "throw1 throw2-last", [child("a", THROW, task="twice")])
    ],
    "the hook starts once for each failed run": [
        Turn("start hooked", "failed exception", "throw1 throw2 throw3-last hook:hooked:exception", [THROW]),
        Turn("retry", FAILED, "hook:hooked:gave_up", [FAIL]),
        Turn("retry", "running", "", [wait()]),
        Turn("cancel", "cancelled"),
    ],
    # Retries
    "a retry adopts calls and keeps steps": [
        Turn("start plain", "failed call_failed", "quote pay mail!", [QUOTE, PAY, MAIL], NO_MAIL),
        Turn("retry", "succeeded", "mail", faults=FIXED),
    ],
    "a retry from a step executes it and adopts later calls": [
        Turn("start plain", FAILED, "quote pack pay label", [QUOTE, PACK, PAY, step("label"), FAIL]),
        Turn("retry missing", f"refused: {FAILED}"),
        Turn("retry pack", "succeeded", "pack label", [QUOTE, PACK, PAY, step("label")]),
    ],
    "a changed request waits for a decision": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, call("pay", value=2), MAIL]),
        Turn("approve pay", "succeeded", "pay mail"),
    ],
    "a retry whose changed request is denied is rolled back": [
        Turn("start plain", FAILED, "charge mail", [CHARGE, MAIL, FAIL]),
        Turn("rollback", UNDONE, "charge.undo.compensate"),
        Turn("retry", "running", "charge", [CHARGE, call("mail", value=2)]),
        Turn("deny mail", BY_CALL, "charge.undo.compensate"),
    ],
    "a notice is sent again only if it has changed": [
        Turn("start plain", FAILED, "quote alert", [QUOTE, ALERT, FAIL]),
        Turn("retry quote", FAILED, "quote"),
        Turn("retry quote", "succeeded", "quote alert", [QUOTE, call("alert", "notify", 2)]),
    ],
    "a notice holds nothing and is not held": [
        Turn("start plain", FAILED, "quote pay alert", [QUOTE, PAY, ALERT, FAIL]),
        Turn("retry quote", "succeeded", "quote hello book", [QUOTE, call("hello", "notify"), PAY, BOOK]),
    ],
    "a failure that was only reported is tried again": [
        Turn("start plain", FAILED, "pay mail! alert", [PAY, attempt(MAIL, ALERT, FAIL)], NO_MAIL),
        Turn("retry", FAILED, "mail!"),
        Turn("retry", "succeeded", "mail", faults=FIXED),
    ],
    "a failed step of a child that was only reported is tried again": [
        Turn(
            "start plain",
            FAILED,
            "pack! alert alert",
            [attempt(child("a", attempt(PACK, ALERT, FAIL)), ALERT, FAIL)],
            {"pack": "rejected"},
        ),
        Turn("retry", "succeeded", "pack", faults=FIXED),
    ],
    "a failure that was reported and refunded stands": [
        Turn("start plain", FAILED, "pay mail! refund alert", [PAY, attempt(MAIL, REFUND, ALERT, FAIL)], NO_MAIL),
        Turn("retry", FAILED, faults=FIXED),
    ],
    "a notice does not replace what the function rolled back": [
        Turn(
            "start plain",
            UNDONE,
            "pay mail! pay.compensate alert",
            [attempt(seq(PAY, MAIL), ROLLBACK, ALERT, FAIL)],
            NO_MAIL,
        ),
        Turn("retry", "succeeded", "pay mail", faults=FIXED),
    ],
    "a fallback holds the first provider": [
        Turn(
            "start plain",
            "failed call_failed",
            "quote pay! other book!",
            [QUOTE, FALLBACK, BOOK],
            NO_BOOK | {"pay": "rejected"},
        ),
        Turn("retry quote", "running", "quote", faults=FIXED),
        Turn("deny pay", "succeeded", "book"),
    ],
    "a fallback that follows the failure of another branch is no report": [
        Turn(
            "start plain",
            "running",
            "quote book!",
            [QUOTE, both(BOOK, seq(wait(), FALLBACK))],
            NO_BOOK | {"pay": "rejected"},
        ),
        Turn("signal go", "failed call_failed", "pay! other"),
        Turn("retry quote", "running", "quote", [QUOTE, FALLBACK], FIXED),
    ],
    "a fallback holds the undone work of a child": [
        Turn(
            "start plain", FAILED, "charge charge.undo.compensate mail", [attempt(child("a", CHARGE, FAIL), MAIL), FAIL]
        ),
        Turn("retry a", "running", "", [attempt(child("a", CHARGE), MAIL)]),
    ],
    "an undone call is repeated before the effects that stood beside it": [
        Turn("start plain", "failed call_failed", "charge mail book!", [CHARGE, MAIL, BOOK], NO_BOOK),
        Turn("rollback", BY_CALL, "charge.undo.compensate"),
        Turn("retry", "succeeded", "charge book", faults=FIXED),
    ],
    "a call after the failure holds every call": [
        Turn("start plain", "failed call_failed", "pay mail! refund", [PAY, attempt(MAIL, REFUND) | RETHROW], NO_MAIL),
        Turn("retry mail", "running", faults=FIXED),
    ],
    "a changed request diverges in a plain retry": [
        Turn("start plain", FAILED, "pay", [PAY, FAIL]),
        Turn("retry", "failed replay_diverged", "", [call("pay", value=2)]),
    ],
    "code that skips a recorded step diverges": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry", "failed replay_diverged", "", [PAY]),
    ],
    "code that ends early diverges": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry", "failed replay_diverged", "", [QUOTE]),
    ],
    "a failed call may change its request": [
        Turn("start plain", "failed call_failed", "mail!", [MAIL], NO_MAIL),
        Turn("retry", "succeeded", "mail", [call("mail", value=2)], FIXED),
    ],
    "a higher version repeats a call": [
        Turn("start plain", FAILED, "pay", [PAY, FAIL]),
        Turn("retry", "succeeded", "pay", [call("pay", value=2, version=2)]),
    ],
    "a failure that was answered with a call stands": [
        Turn("start plain", FAILED, "mail! book", [attempt(MAIL, BOOK, FAIL)], NO_MAIL),
        Turn("retry", FAILED, "", faults=FIXED),
    ],
    "a failure that was handled is not sent beside an adoption": [
        Turn("start plain", "running", "mail", [HANDLED, FAIL], {"mail": "lost"}),
        Turn("signal go", "running", "pay"),
        Turn("resolve_failed mail", FAILED, "book"),
        Turn(
            "retry", "running", "", [HANDLED, wait("end")], FIXED
        ),  # an ending would cancel the call before it is sent
    ],
    "a retry after cancellation repeats the last failure": [
        Turn("start plain", "running", "mail!", [both(wait(), MAIL)], NO_MAIL),
        Turn("cancel", "cancelled"),
        Turn("retry", "running", "mail", faults=FIXED),
    ],
    "an unknown outcome prevents a retry": [
        Turn("start plain", "running", "mail", [MAIL], {"mail": "lost"}),
        Turn("cancel", "cancelled"),
        Turn("retry", "refused: cancelled"),
        Turn("resolve mail", "cancelled"),
        Turn("retry", "succeeded"),
    ],
    "a retried parent retries its child": [
        Turn(
            "start plain", "failed child_failed", "book pay mail!", [child("a", BOOK), child("b", PAY, MAIL)], NO_MAIL
        ),
        Turn("retry", "succeeded", "mail", faults=FIXED),
    ],
    "a failure that was answered with a step stands": [
        Turn("start plain", FAILED, "mail! pack", [attempt(MAIL, PACK, FAIL)], NO_MAIL),
        Turn("retry", FAILED, "", faults=FIXED),
    ],
    "a renamed call is held": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, call("payment", "pay"), MAIL, call("tip", "pay")]),
        Turn("approve payment", "running", "payment mail"),
    ],
    "a spawned task that becomes a child is awaited": [
        Turn("start plain", FAILED, "quote", [QUOTE, child("a", wait(), PAY, op="spawn"), FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, child("a", wait(), PAY), MAIL]),
        Turn("signal a/go", "succeeded", "pay mail"),
        Turn("retry quote", "succeeded", "quote", [QUOTE, child("a", wait(), PAY, op="spawn"), MAIL]),
    ],
    "a renamed child is held": [
        Turn("start plain", "failed child_failed", "quote pay", [QUOTE, child("a", PAY, FAIL)]),
        Turn("retry quote", "running", "quote", [QUOTE, child("b", PAY)]),
        Turn("approve b", "running"),
        Turn("approve b/pay", "succeeded", "pay"),
    ],
    "a retry that skips a hand-written refund is held": [
        Turn("start plain", FAILED, "quote pay mail! refund", [QUOTE, PAY, attempt(MAIL, REFUND, FAIL)], NO_MAIL),
        Turn("retry quote", "running", "quote", faults=FIXED),
        Turn("approve mail", "succeeded", "mail"),
    ],
    "a retry after a rollback that skips a hand-written refund is held": [
        Turn("start plain", FAILED, "reserve mail other", [RESERVE, MAIL, call("other", "mail", 2), FAIL]),
        Turn("rollback", UNDONE, "reserve.undo.compensate"),
        Turn("retry", "running", "reserve", [RESERVE, MAIL, BOOK]),
        Turn("approve book", "succeeded", "book"),
    ],
    "a retry after a rollback skips a step that followed the failure": [
        Turn(
            "start plain", UNDONE, "quote charge mail! pack charge.undo.compensate", [QUOTE, CHARGE, CLEANUP], NO_MAIL
        ),
        Turn("retry", "succeeded", "charge mail", faults=FIXED),
    ],
    "a response that a retry skips holds a new call": [
        Turn(
            "start plain",
            "failed call_failed",
            "quote mail! pay book",
            [QUOTE, attempt(MAIL, PAY, BOOK) | RETHROW],
            NO_MAIL,
        ),
        Turn("retry quote", "running", "quote", faults=FIXED),
        Turn("approve mail", "succeeded", "mail"),
    ],
    "a call that moves into a child is held": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, child("a", call("payment", "pay", 2))]),
        Turn("approve a/payment", "succeeded", "payment"),
    ],
    "a call that moves out of a child is held": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, child("a", PAY), FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, PAY]),
        Turn("approve pay", "succeeded", "pay"),
    ],
    "a parent and its children may use one tool": [
        Turn(
            "start plain", "failed call_failed", "pay pay mail!", [PAY, child("a", PAY), MAIL, child("b", PAY)], NO_MAIL
        ),
        Turn("retry", "succeeded", "mail pay", faults=FIXED),
    ],
    "a hold ends when the earlier effect is adopted": [
        Turn("start plain", FAILED, "quote pay", [QUOTE, PAY, FAIL]),
        Turn("retry quote", "running", "quote", [QUOTE, both(call("tip", "pay", 2), seq(wait(), PAY))]),
        Turn("signal go", "succeeded", "tip"),
    ],
    # Undos
    "undos and compensations run newest first": [
        Turn(
            "start plain",
            UNDONE,
            "quote reserve book charge charge.undo.compensate book.compensate reserve.undo.compensate",
            [QUOTE, RESERVE, BOOK, CHARGE, FAIL],
        ),
        Turn("retry", "succeeded", "reserve book charge", [QUOTE, RESERVE, BOOK, CHARGE]),
    ],
    "a failed step is undone but a failed call is not": [
        Turn(
            "start plain",
            "failed call_failed, rolled back",
            "reserve! charge! reserve.undo.compensate",
            [attempt(RESERVE), CHARGE],
            {"reserve": "rejected", "charge": "rejected"},
        ),
        Turn("retry", "succeeded", "reserve charge", faults=FIXED),
    ],
    "the undo of a call waits for its outcome": [
        Turn("start plain", "running", "reserve charge", [RESERVE, CHARGE], {"charge": "lost"}),
        Turn("cancel", "cancelled"),
        Turn("resolve charge", CANCELLED_UNDONE, "charge.undo.compensate reserve.undo.compensate"),
    ],
    "an undo that new code adds to an adopted call is sent": [
        Turn("start plain", FAILED, "mail", [MAIL, FAIL]),
        Turn("retry", UNDONE, "mail.undo.compensate", [call("mail", undo=True), FAIL]),
    ],
    "a failed undo waits for an operator": [
        Turn(
            "start plain",
            FAILED,
            "book reserve reserve.undo.compensate!",
            [BOOK, RESERVE, FAIL],
            {"reserve.undo.compensate": "rejected"},
        ),
        Turn("gone reserve.undo", UNDONE, "book.compensate"),
        Turn("retry", "succeeded", "book reserve", [BOOK, RESERVE]),
    ],
    "the undos of a child run only with its parent's rollback": [
        Turn("start plain", FAILED, "reserve", [child("a", RESERVE), FAIL]),
        Turn("rollback", UNDONE, "reserve.undo.compensate"),
        Turn("retry", "succeeded", "reserve", [child("a", RESERVE)]),
    ],
    "a parent responds to a failure after the child's undos": [
        Turn(
            "start plain",
            "running",
            "reserve reserve.undo.compensate!",
            [attempt(child("a", child("b", RESERVE, FAIL)), MAIL)],
            {"reserve.undo.compensate": "rejected"},
        ),
        Turn("gone a/b/reserve.undo", "succeeded", "mail"),
    ],
    "a cancelled parent waits for the child's undos": [
        Turn("start plain", "running", "charge reserve", [CHARGE, child("a", RESERVE, wait())]),
        Turn("cancel", "cancelled", "reserve.undo.compensate", faults={"reserve.undo.compensate": "lost"}),
        Turn("retry", "refused: cancelled"),
        Turn("resolve a/reserve.undo.compensate", CANCELLED_UNDONE, "charge.undo.compensate"),
    ],
    "a child keeps its key until its undos are sent": [
        Turn(
            "start plain",
            "running",
            "reserve reserve.undo.compensate",
            [both(attempt(child("a", RESERVE, FAIL, keyed=True)), seq(wait(), child("b", MAIL, keyed=True)))],
            {"reserve.undo.compensate": "lost"},
        ),
        Turn("signal go", "running"),
        Turn("resolve a/reserve.undo.compensate", "succeeded", "mail"),
    ],
    "a child is not rolled back under its parent": [
        Turn("start plain", "succeeded", "reserve", [child("a", RESERVE)]),
        Turn("rollback a/", "refused: succeeded"),
    ],
    "a retried parent waits for a child's unknown outcome": [
        Turn("start plain", "running", "mail", [child("a", MAIL), PAY], {"mail": "lost"}),
        Turn("cancel", "cancelled"),
        Turn("retry", "running"),
        Turn("resolve a/mail", "succeeded", "pay"),
    ],
    "a child's large result fails each retry": [
        Turn("start plain", "failed child_failed", "small", [child("a", call("small"))], {"small": "large"}),
        Turn("retry", "failed child_failed"),
    ],
    "a compensation is no skipped cleanup": [
        Turn("start plain", BY_CALL, "mail charge book! charge.undo.compensate", [MAIL, CHARGE, BOOK], NO_BOOK),
        Turn("retry", "succeeded", "charge book", faults=FIXED),
    ],
    "a function that has rolled back can be cancelled with a rollback": [
        Turn("start plain", "running, rolled back", "pay pay.compensate", [PAY, ROLLBACK, wait(), BOOK]),
        Turn("rollback", CANCELLED_UNDONE),
    ],
    "a second rollback has not ended with the first": [
        Turn(
            "start plain",
            FAILED,
            "pay pay.compensate reserve reserve.undo.compensate",
            [PAY, ROLLBACK, RESERVE, FAIL],
            {"reserve.undo.compensate": "lost"},
        ),
        Turn("resolve reserve.undo.compensate", UNDONE),
    ],
    "a function rolls back and continues": [
        Turn(
            "start plain",
            "succeeded, rolled back",
            "reserve pay mail! pay.compensate reserve.undo.compensate book",
            [attempt(seq(RESERVE, PAY, MAIL), ROLLBACK, BOOK)],
            NO_MAIL,
        ),
    ],
    "a retry repeats what the function rolled back": [
        Turn(
            "start plain",
            UNDONE,
            "quote pay mail! pay.compensate",
            [QUOTE, attempt(seq(PAY, MAIL), ROLLBACK, FAIL)],
            NO_MAIL,
        ),
        Turn("retry", "succeeded", "pay mail", faults=FIXED),
    ],
    "a rollback stands with the call that follows it": [
        Turn(
            "start plain",
            "succeeded, rolled back",
            "quote pay mail! pay.compensate book",
            [QUOTE, attempt(seq(child("a", PAY), MAIL), ROLLBACK, BOOK)],
            NO_MAIL,
        ),
        Turn("retry", "succeeded", faults=FIXED),
        Turn("rollback", "succeeded, rolled back", "book.compensate"),
        Turn("retry", "succeeded", "pay mail"),
    ],
    "a rollback stands with the step that follows it": [
        Turn(
            "start plain",
            "failed call_failed, rolled back",
            "charge mail! charge.undo.compensate pack reserve book! reserve.undo.compensate",
            [attempt(seq(CHARGE, MAIL), ROLLBACK, PACK), RESERVE, BOOK],
            NO_MAIL | {"book": "rejected"},
        ),
        Turn("retry", "succeeded", "reserve book", faults=FIXED),
        Turn("retry", "succeeded"),
        Turn("retry pack", "succeeded", "pack reserve"),
    ],
    "a retry from before a rollback waits while the replacement stands": [
        Turn(
            "start plain",
            "succeeded, rolled back",
            "pay pack mail! pay.compensate other",
            [attempt(seq(PAY, PACK, MAIL), ROLLBACK, call("other", "mail", 2))],
            NO_MAIL,
        ),
        Turn("retry pack", "running", faults=FIXED),
        Turn("approve pay", "running", "pay pack"),
        Turn("approve mail", "succeeded", "mail"),
    ],
    "each execution of a step has its undo": [
        Turn("start plain", "succeeded", "reserve", [RESERVE]),
        Turn("retry reserve", "succeeded", "reserve"),
        Turn("retry reserve", "succeeded", "reserve", [step("reserve", 9, undo=True)]),
        Turn("rollback", "succeeded, rolled back", "reserve.undo.compensate " * 3),
    ],
    "a step is repeated once after the undo that it no longer has": [
        Turn("start plain", "succeeded", "reserve", [RESERVE]),
        Turn("retry reserve", "succeeded", "reserve", [step("reserve")]),
        Turn("rollback", "succeeded, rolled back", "reserve.undo.compensate"),
        Turn("retry", UNDONE, "reserve", [step("reserve"), FAIL]),
        Turn("retry", "succeeded", "", [step("reserve")]),
    ],
    "a step is repeated after the function has requested that undo": [
        Turn("start plain", "succeeded", "reserve", [RESERVE]),
        Turn("retry reserve", UNDONE, "reserve reserve.undo.compensate", [step("reserve"), ROLLBACK, FAIL]),
        Turn("retry", "succeeded", "reserve", [step("reserve")]),
        Turn("retry", "succeeded"),
    ],
    "a step is not repeated if its replacement follows that undo": [
        Turn("start plain", "succeeded", "reserve", [RESERVE]),
        Turn(
            "retry reserve",
            "succeeded, rolled back",
            "reserve reserve.undo.compensate pack",
            [step("reserve"), ROLLBACK, PACK],
        ),
        Turn("retry", "succeeded"),
    ],
    "a step that stands is not repeated for an earlier rollback": [
        Turn("start plain", UNDONE, "reserve reserve.undo.compensate", [RESERVE, FAIL]),
        Turn("retry", FAILED, "reserve reserve.undo.compensate!", faults={"reserve.undo.compensate": "rejected"}),
        Turn("stands reserve.undo", UNDONE),
        Turn("retry", "succeeded", "", [RESERVE]),
    ],
    "a step that stands behind undone work is repeated only on request": [
        Turn(
            "start plain",
            FAILED,
            "pay reserve reserve.undo.compensate!",
            [PAY, RESERVE, FAIL],
            {"reserve.undo.compensate": "rejected"},
        ),
        Turn("stands reserve.undo", UNDONE, "pay.compensate"),
        Turn("retry", "failed step_not_undone, rolled back", "", [PAY, RESERVE]),
        Turn("retry", "failed step_not_undone, rolled back"),
        Turn("retry reserve", "succeeded", "pay reserve"),
        Turn("retry", "succeeded"),
    ],
    "the undo of an earlier execution does not cover a step that stands": [
        Turn("start plain", "succeeded", "reserve", [RESERVE]),
        Turn("retry reserve", "succeeded", "reserve"),
        Turn("rollback", "succeeded", "reserve.undo.compensate!", faults={"reserve.undo.compensate": "rejected"}),
        Turn("stands reserve.undo", "succeeded, rolled back", "reserve.undo.compensate", faults=FIXED),
        Turn("retry", "failed step_not_undone, rolled back"),
    ],
    "the retry of a failed step has its own undo": [
        Turn(
            "start plain",
            "failed step_failed",
            "reserve! reserve.undo.compensate!",
            [RESERVE],
            {"reserve": "rejected", "reserve.undo.compensate": "rejected"},
        ),
        Turn("stands reserve.undo", "failed step_failed, rolled back"),
        Turn("retry", UNDONE, "reserve reserve.undo.compensate", [RESERVE, FAIL], FIXED),
    ],
    "a child that stands is not repeated for an earlier rollback": [
        Turn("start failure", UNDONE, "reserve pack reserve.undo.compensate", [child("a", RESERVE), PACK, FAIL]),
        Turn("retry", FAILED, "reserve pack reserve.undo.compensate!", faults={"reserve.undo.compensate": "rejected"}),
        Turn("stands a/reserve.undo", UNDONE),
        Turn("retry", "succeeded", "", [child("a", RESERVE), PACK]),
    ],
    "the failed retry of a success undoes nothing": [
        Turn("start plain", "succeeded", "charge pack", [CHARGE, PACK]),
        Turn("retry pack", FAILED, "pack", [CHARGE, PACK, FAIL]),
        Turn("retry", FAILED),
        Turn("rollback", UNDONE, "charge.undo.compensate"),
        Turn("retry", UNDONE, "charge pack charge.undo.compensate"),
    ],
    "a retry renews the undo of an effect that stands": [
        Turn(
            "start plain",
            FAILED,
            "charge charge.undo.compensate!",
            [CHARGE, FAIL],
            {"charge.undo.compensate": "rejected"},
        ),
        Turn("stands charge", UNDONE),
        Turn("retry", UNDONE, "charge.undo.compensate", faults=FIXED),
    ],
    "a function's rollback outlives its cancellation": [
        Turn("start plain", "running", "pay guarded", [PAY, call("guarded"), ROLLBACK, BOOK]),
        Turn("cancel", "cancelled"),
        Turn("approve guarded.compensate", CANCELLED_UNDONE, "guarded.compensate pay.compensate"),
    ],
    "an undo that the function sent itself is not repeated": [
        Turn("start plain", UNDONE, "charge refund", [CHARGE, call("refund", "undo", 8), FAIL]),
        Turn("retry", "succeeded", "charge", [CHARGE]),
    ],
    "another request to the compensating tool needs an operator": [
        Turn("start failure", FAILED, "pay refund", [PAY, call("refund", "undo"), FAIL]),
        Turn("gone pay", UNDONE),
    ],
    "another request to an undo's tool after a failed call needs an operator": [
        Turn(
            "start plain", FAILED, "charge mail! refund", [CHARGE, attempt(MAIL, call("refund", "undo"), FAIL)], NO_MAIL
        ),
        Turn("rollback", FAILED),
    ],
    "a notice, a read and a call that needs no undo block no rollback": [
        Turn(
            "start plain",
            UNDONE,
            "charge alert read log charge.undo.compensate",
            [CHARGE, ALERT, call("read"), call("log"), FAIL],
        ),
    ],
    "the call of a child does not block the undo of its parent": [
        Turn("start plain", UNDONE, "charge mail charge.undo.compensate", [CHARGE, child("c", MAIL), FAIL]),
    ],
    "the call of a parent blocks the undo of its child": [
        Turn("start failure", FAILED, "charge mail", [child("c", CHARGE), MAIL, FAIL]),
        Turn("rollback", UNDONE, "charge.undo.compensate"),
    ],
    "a parent waits for the blocked rollback of its child": [
        Turn("start plain", "running", "charge mail", [child("c", CHARGE, MAIL, FAIL)]),
        Turn("rollback", CANCELLED_UNDONE, "charge.undo.compensate"),
    ],
    "a notification does not stop the undos": [
        Turn("start plain", "running", "charge", [CHARGE, wait(), attempt(MAIL, step("alert"), FAIL)], NO_MAIL),
        Turn("signal go", UNDONE, "mail! alert charge.undo.compensate"),
    ],
    "the report of a failure holds a call of another tool": [
        Turn("start plain", "failed call_failed", "charge book! sorry", [*REPORTING, PAY], NO_BOOK),
        Turn("rollback", BY_CALL, "charge.undo.compensate"),
        Turn("retry", "running", "charge", faults=FIXED),
        Turn("approve book", "running", "book"),
        Turn("approve pay", "succeeded", "pay"),
    ],
    "a call of another branch holds a new call": [
        Turn("start plain", "running", "charge book!", [CHARGE, both(BOOK, seq(wait(), SORRY))], NO_BOOK),
        Turn("signal go", "failed call_failed", "sorry"),
        Turn("rollback", BY_CALL, "charge.undo.compensate"),
        Turn("retry", "running", "charge", [CHARGE, BOOK, MAIL], FIXED),
    ],
    "a hook's call of the compensating tool is held": [
        Turn("start hooked", FAILED, "pay hook:hooked:gave_up mail", [hook(MAIL, call("refund", "undo")), PAY, FAIL]),
        Turn("rollback", UNDONE, "pay.compensate"),
    ],
    "a hook's call of an undo's tool is held": [
        Turn(
            "start hooked",
            FAILED,
            "charge hook:hooked:gave_up",
            [hook(call("refund", "undo", 8)), child("a", CHARGE), FAIL],
        ),
        Turn("rollback", UNDONE, "charge.undo.compensate"),
    ],
    "a retry does not adopt a call that a hook may have undone": [
        Turn("start hooked", FAILED, "pay hook:hooked:gave_up refund", [hook(REFUND), PAY, FAIL]),
        Turn("retry", f"refused: {FAILED}", "", [PAY, MAIL]),
        Turn("retry pay", f"refused: {FAILED}"),
        Turn("retry_after_hook", "succeeded", "mail"),
    ],
    "each retry of recorded steps needs the confirmation": [
        Turn("start hooked", FAILED, "pack hook:hooked:gave_up", [PACK, FAIL]),
        Turn("retry_after_hook", FAILED, "hook:hooked:gave_up"),
        Turn("retry", f"refused: {FAILED}"),
    ],
    "a hook that only sends notices needs no confirmation": [
        Turn("start hooked", FAILED, "pay hook:hooked:gave_up alert", [hook(ALERT), PAY, FAIL]),
        Turn("retry", "succeeded", "mail", [PAY, MAIL]),
    ],
    "a hook may call that tool if nothing is to be undone": [
        Turn(
            "start hooked",
            FAILED,
            "pay! hook:hooked:gave_up refund",
            [hook(call("refund", "undo")), attempt(PAY), FAIL],
            {"pay": "rejected"},
        ),
    ],
    "a divergence starts no rollback": [
        Turn("start failure", "running", "quote pay", [QUOTE, PAY, wait()]),
        Turn("cancel", "cancelled"),
        Turn("retry", "failed replay_diverged", "", [PAY]),
        Turn("retry", "running", "", [QUOTE, PAY, wait()]),
    ],
    # Compensation
    "a success after cancellation is compensated": [
        Turn("start plain", "running", "book pay", [BOOK, PAY], {"pay": "lost"}),
        Turn("cancel", "cancelled"),
        Turn("resolve pay", "cancelled", "pay.compensate"),
        Turn("retry", "succeeded", "pay", faults=FIXED),
    ],
    "a failure is not rolled back by default": [
        Turn("start plain", FAILED, "pay", [PAY, FAIL]),
        Turn("rollback", UNDONE, "pay.compensate"),
    ],
    "a rollback undoes the newest first and keeps the rest": [
        Turn(
            "start failure",
            UNDONE,
            "quote mail pay pack book book.compensate pay.compensate",
            [QUOTE, MAIL, PAY, PACK, BOOK, FAIL],
        ),
        Turn("retry", "succeeded", "pay pack book", [QUOTE, MAIL, PAY, PACK, BOOK]),
    ],
    "a rollback waits for the last attempt": [
        Turn(
            "start failure",
            "failed exception, rolled back",
            "pay throw1 throw2 throw3-last pay.compensate",
            [PAY, THROW],
        )
    ],
    "a success is not rolled back": [
        Turn("start cancel_or_failure", "succeeded", "pay", [PAY]),
        Turn("rollback", "succeeded, rolled back", "pay.compensate"),
    ],
    "rollback_on failure ignores a cancellation": [
        Turn("start failure", "running", "pay", [PAY, wait()]),
        Turn("cancel", "cancelled"),
    ],
    "rollback_on cancel ignores a failure": [Turn("start cancel", FAILED, "pay", [PAY, FAIL])],
    "rollback_on cancel": [
        Turn("start cancel", "running", "pay", [PAY, wait()]),
        Turn("cancel", CANCELLED_UNDONE, "pay.compensate"),
    ],
    "a rollback waits for an unknown outcome": [
        Turn("start cancel_or_failure", "running", "book pay", [BOOK, PAY], {"pay": "lost"}),
        Turn("cancel", "cancelled"),
        Turn("retry", "refused: cancelled"),
        Turn("resolve pay", CANCELLED_UNDONE, "pay.compensate book.compensate"),
    ],
    "a rollback covers earlier runs": [
        Turn("start plain", FAILED, "pay", [PAY, FAIL]),
        Turn("retry", "running", "book", [PAY, BOOK, wait()]),
        Turn("rollback", CANCELLED_UNDONE, "book.compensate pay.compensate"),
    ],
    "a rollback covers children but not spawned tasks": [
        Turn(
            "start failure",
            UNDONE,
            "pay keyed keyed.compensate pay.compensate",
            [PAY, child("a", call("keyed")), child("s", wait(), BOOK, op="spawn"), FAIL],
        ),
        Turn("signal s/go", UNDONE, "book"),
        Turn("retry", "succeeded", "pay keyed", [PAY, child("a", call("keyed")), child("s", wait(), BOOK, op="spawn")]),
    ],
    "a child follows its own rollback_on": [
        Turn(
            "start plain",
            "failed child_failed",
            "pay book book.compensate",
            [PAY, child("a", BOOK, FAIL, task="failure")],
        ),
        Turn("retry", "succeeded", "book", [PAY, child("a", BOOK, task="failure")]),
    ],
    "a fallback follows the compensations of a child": [
        Turn(
            "start plain",
            "succeeded",
            "pay book book.compensate pay.compensate mail",
            [attempt(child("a", PAY, BOOK, FAIL, task="failure"), MAIL)],
        )
    ],
    **{
        f"a fallback does not wait for a compensation that is {fault}": [
            Turn(
                "start plain",
                "succeeded",
                f"pay book book.compensate{mark} mail",
                [attempt(child("a", PAY, BOOK, FAIL, task="failure"), MAIL)],
                {"book.compensate": fault},
            )
        ]
        for fault, mark in (("rejected", "!"), ("lost", ""))
    },
    "a failed compensation waits until its effect is gone": [
        Turn("start failure", FAILED, "book pay pay.compensate!", [BOOK, PAY, FAIL], {"pay.compensate": "rejected"}),
        Turn("retry", f"refused: {FAILED}"),
        Turn("gone pay", UNDONE, "book.compensate"),
        Turn("retry", "succeeded", "book pay", [BOOK, PAY]),
    ],
    "an effect that stands is adopted": [
        Turn("start failure", FAILED, "book pay pay.compensate!", [BOOK, PAY, FAIL], {"pay.compensate": "rejected"}),
        Turn("stands pay", UNDONE, "book.compensate"),
        Turn("retry", "succeeded", "book", [BOOK, PAY]),
    ],
    "an unknown compensation stops the rollback": [
        Turn("start failure", FAILED, "book pay pay.compensate", [BOOK, PAY, FAIL], {"pay.compensate": "lost"}),
        Turn("resolve pay.compensate", UNDONE, "book.compensate"),
    ],
    "the name of a cleanup step does not hold an undo": [
        Turn(
            "start plain",
            UNDONE,
            "charge mail! undo charge.undo.compensate",
            [CHARGE, attempt(MAIL, step("undo"), FAIL)],
            NO_MAIL,
        ),
    ],
    "a step with that name and an undo of its own is no cleanup": [
        Turn(
            "start plain", UNDONE, "pay undo undo.undo.compensate pay.compensate", [PAY, step("undo", undo=True), FAIL]
        )
    ],
    "a compensation waits for its approval": [
        Turn("start failure", FAILED, "guarded", [call("guarded"), FAIL]),
        Turn("approve guarded.compensate", UNDONE, "guarded.compensate"),
    ],
    "a compensation is built from its template": [
        Turn("start failure", UNDONE, "templated templated.compensate", [call("templated"), FAIL])
    ],
    "a compensation that cannot be built waits": [
        Turn("start failure", FAILED, "misdeclared", [call("misdeclared"), FAIL]),
        Turn("gone misdeclared", UNDONE),
    ],
}

# The pod is replaced between the turns of these cases, so that open runs meet the new code.
BARE_RESERVE, BARE_CHARGE = step("reserve", 7), call("charge", "pay", 8)
REFUNDED, RELEASED = "charge.undo.compensate", "reserve.undo.compensate"
OWN_REFUND = call("give-back", "undo", 8)

DEPLOYS = {
    "an undo replaces cleanup code": [
        Turn("start plain", "running", "charge", [BARE_CHARGE, wait(), attempt(MAIL, REFUND, FAIL)], NO_MAIL),
        Turn("signal go", "failed call_failed, rolled back", f"mail! {REFUNDED}", [CHARGE, wait(), MAIL]),
        Turn("retry", "running", "charge"),
    ],
    "added undos keep the order of their work": [
        Turn(
            "start plain",
            "running",
            "z y book x w",
            [step("z"), step("y"), BOOK, step("x"), step("w", undo=True), wait()],
        ),
        Turn(
            "signal go",
            UNDONE,
            "w.undo.compensate x.undo.compensate book.compensate y.undo.compensate z.undo.compensate",
            [*(step(name, undo=True) for name in "zy"), BOOK, *(step(name, undo=True) for name in "xw"), wait(), FAIL],
        ),
    ],
    "undos are added by two deploys": [
        Turn("start plain", "running", "z y x", [*map(step, "zyx"), wait()]),
        Turn("signal go", "running", "", [step("z"), step("y", undo=True), step("x"), wait(), wait()]),
        Turn(
            "signal go",
            UNDONE,
            "x.undo.compensate y.undo.compensate z.undo.compensate",
            [*(step(name, undo=True) for name in "zyx"), wait(), wait(), FAIL],
        ),
    ],
    "an added undo is not registered again by a retry": [
        Turn("start plain", "running", "reserve pack", [BARE_RESERVE, PACK, wait()]),
        Turn("signal go", "succeeded", "", [RESERVE, PACK, wait()]),
        Turn("retry pack", FAILED, "pack", [RESERVE, PACK, FAIL]),
        Turn("rollback", UNDONE, RELEASED),
    ],
    "a retry adds undos to the calls that it adopts": [
        Turn("start plain", "failed call_failed", "charge mail!", [BARE_CHARGE, MAIL], NO_MAIL),
        Turn("retry", "failed call_failed, rolled back", f"mail! {REFUNDED}", [CHARGE, MAIL]),
    ],
    "an added undo is sent if the retry keeps or repeats all work": [
        Turn("start plain", FAILED, "charge quote pack", [BARE_CHARGE, QUOTE, PACK, FAIL]),
        Turn("retry pack", UNDONE, f"pack {REFUNDED}", [CHARGE, QUOTE, PACK, FAIL]),
    ],
    "an added undo does not repeat an earlier refund": [
        Turn("start plain", "running", "charge give-back", [BARE_CHARGE, OWN_REFUND, wait()]),
        Turn("signal go", UNDONE, "", [CHARGE, OWN_REFUND, wait(), FAIL]),
    ],
    "an added undo replaces the compensation of a call in flight": [
        Turn("start plain", "running", "charge", [both(BARE_CHARGE, wait())], {"charge": "lost"}),
        Turn("signal go", "running", "", [both(CHARGE, wait())]),
        Turn("cancel", "cancelled"),
        Turn("resolve charge", CANCELLED_UNDONE, REFUNDED),
    ],
    "the undo of finished work may change": [
        Turn("start plain", "running", "reserve charge", [RESERVE, CHARGE, wait()]),
        Turn("signal go", UNDONE, f"{REFUNDED} {RELEASED}", [step("reserve", 9, undo=True), CHARGE, wait(), FAIL]),
    ],
    "a retry finishes the runs of a build that had undos": [
        Turn("start plain", "running", "reserve charge", [RESERVE, CHARGE, wait()]),
        Turn("signal go", "failed replay_diverged", "", [BARE_RESERVE, BARE_CHARGE, wait(), MAIL]),
        Turn("retry", "succeeded", "mail"),
    ],
    "cleanup code and the undo of another build do not both refund": [
        Turn("start plain", "running", "charge", [CHARGE, wait()], NO_MAIL),
        Turn("signal go", "failed replay_diverged", "", [BARE_CHARGE, wait(), attempt(MAIL, OWN_REFUND, FAIL)]),
        Turn("retry", UNDONE, "mail! give-back"),
    ],
}
