"""Tests that need no servers."""

# docs/guides/testing.md
from app import app, onboard, verify

from holdfast.testing import Runner


def test_onboarding_sends_two_emails():
    sent = []
    runner = Runner(app, tools={"send_email": lambda op, to, subject: sent.append(subject)})
    runner.start(onboard, {"email": "ada@example.com"}).result()
    assert sent == ["Welcome", "Tips"]


def test_a_check_passes_or_expires():
    run = Runner(app).start(verify)
    run.signal("checked", "passed")
    assert run.result() == "passed"
    assert Runner(app).start(verify).result() == "expired"
