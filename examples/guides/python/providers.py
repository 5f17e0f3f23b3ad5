"""The recipes of the payment and email guides, with real client libraries."""

import os
import smtplib
import ssl
from contextlib import closing
from email.message import EmailMessage

import httpx
import stripe

import holdfast

app = holdfast.App()
PAYMENTS_URL, API_KEY = os.environ["PAYMENTS_URL"], os.environ["PAYMENTS_KEY"]
SMTP_HOST, SMTP_PORT = os.environ["SMTP_HOST"], int(os.environ["SMTP_PORT"])

transport = stripe.HTTPXClient(timeout=8, allow_sync_methods=True)
client = stripe.StripeClient(
    API_KEY, base_addresses={"api": PAYMENTS_URL}, http_client=transport, max_network_retries=0
)


@app.tool(capability="idempotency_key", retention="23h", replays_errors=True)
def charge_with_stripe(op: holdfast.Operation, customer: str, card: str, cents: int) -> str:
    try:
        return client.v1.payment_intents.create(
            {
                "amount": cents,
                "currency": "usd",
                "customer": customer,
                "payment_method": card,
                "confirm": True,
                "off_session": True,
            },
            {"idempotency_key": op.key},
        ).id
    except stripe.StripeError as error:
        cause = type(error.__cause__).__name__  # by name, because Stripe uses httpx or httpx2
        if error.http_status in (401, 403, 429) or cause in ("ConnectError", "ConnectTimeout"):
            raise holdfast.NotSent(str(error)) from error
        if isinstance(error, stripe.CardError | stripe.InvalidRequestError):
            raise holdfast.Rejected(str(error), replayed="idempotent-replayed" in (error.headers or {})) from error
        raise


http = httpx.Client(base_url=PAYMENTS_URL, headers={"Authorization": f"Bearer {API_KEY}"}, timeout=8)


@app.tool(capability="idempotency_key", retention="23h", replays_errors=True)
def charge_with_httpx(op: holdfast.Operation, card: str, cents: int) -> str:
    try:
        response = http.post("/charges", json={"card": card, "cents": cents}, headers={"Idempotency-Key": op.key})
    except (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout) as error:
        raise holdfast.NotSent(repr(error)) from error
    if response.status_code in (401, 403, 429):
        raise holdfast.NotSent(f"HTTP {response.status_code}")
    if response.status_code in (400, 402, 422):
        raise holdfast.Rejected(response.text, replayed="idempotent-replayed" in response.headers)
    return str(response.raise_for_status().json()["id"])


@app.tool(timeout="1m")
def send_with_smtp(op: holdfast.Operation, to: str, subject: str) -> None:
    message = EmailMessage()
    try:
        message["From"], message["To"], message["Subject"] = "shop@example.com", to, subject
        smtp = smtplib.SMTP_SSL(SMTP_HOST, SMTP_PORT, timeout=8, context=ssl.create_default_context())
        smtp.login("shop", os.environ["SMTP_PASSWORD"])
    except OSError as error:
        raise holdfast.NotSent(repr(error)) from error
    except ValueError as error:  # a line break in a header
        raise holdfast.Rejected(str(error)) from error
    with closing(smtp):  # "with smtp" could raise after the message was accepted
        try:
            smtp.send_message(message)
        except smtplib.SMTPSenderRefused as error:
            raise holdfast.NotSent(repr(error)) from error
        except smtplib.SMTPRecipientsRefused as error:
            final = all(code >= 500 for code, _ in error.recipients.values())
            raise (holdfast.Rejected if final else holdfast.NotSent)(repr(error)) from error
        except smtplib.SMTPDataError as error:
            if error.smtp_code < 400:  # an unreadable reply
                raise
            raise (holdfast.Rejected if error.smtp_code >= 500 else holdfast.NotSent)(repr(error)) from error
