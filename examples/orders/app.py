"""Two ways to handle an order: `checkout` charges a card itself, and `fulfil` follows events on Kafka."""

import json
import os
import urllib.error
import urllib.request
from dataclasses import dataclass
from decimal import Decimal

import holdfast

app = holdfast.App()
# The shop answers a repeated key with its first response, even if that was a refusal.
shop_tool = app.tool(capability="idempotency_key", retention="23h", replays_errors=True)


@dataclass
class Order:
    card: str
    cents: int
    country: str


def post(op: holdfast.Operation, path: str, **body: object) -> str:
    url = os.environ.get("SHOP_URL", "http://127.0.0.1:8701") + path
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Idempotency-Key": op.key})
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            return str(json.load(response)["id"])
    except urllib.error.HTTPError as error:
        if error.code == 422:
            raise holdfast.Rejected(json.load(error)["error"], replayed=True) from None
        raise  # the outcome is unknown, so holdfast sends the call again with the same key


@shop_tool
def charge(op: holdfast.Operation, card: str, cents: int) -> str:
    return post(op, "/charges", card=card, cents=cents)


@shop_tool
def ship(op: holdfast.Operation, country: str) -> str:
    return post(op, "/shipments", country=country)


@shop_tool
def refund(op: holdfast.Operation, payment: str) -> str:
    return post(op, "/refunds", payment=payment)


@app.task
def checkout(ctx: holdfast.SyncContext, order: Order) -> dict[str, str]:
    payment = ctx.call("charge", charge, order.card, order.cents)
    try:
        return {"payment": payment, "shipment": ctx.call("ship", ship, order.country)}
    except holdfast.CallFailed:
        return {"payment": payment, "refund": ctx.call("refund", refund, payment)}


@dataclass
class OrderCreated:
    order_id: str
    payment_id: str
    total: Decimal
    country: str


@dataclass
class PaymentSettled:
    amount: Decimal


@app.task
def fulfil(ctx: holdfast.SyncContext, order: OrderCreated) -> str:
    payment = ctx.event("payment.settled", order.payment_id, type=PaymentSettled, timeout="3d")
    if payment.amount != order.total:
        return f"not shipped: paid {payment.amount} of {order.total}"
    shipment = ctx.call("ship", ship, order.country)
    ctx.publish(
        "order.shipped", order.order_id, {"order_id": order.order_id, "shipment": shipment, "paid": order.total}
    )
    return shipment
