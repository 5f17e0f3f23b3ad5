"""Fulfils orders."""

from django.db import connection
from django.db.models import F

from holdfast import Operation, SyncContext
from holdfast.django import app

from .models import Order, Stock


@app.transactional_tool(connection)
def reserve(op: Operation, db: object, order_id: int) -> str:
    order = Order.objects.get(pk=order_id)
    stock = Stock.objects.filter(sku=order.sku, units__gte=order.units)
    order.status = "reserved" if stock.update(units=F("units") - order.units) else "sold out"
    order.save()
    return order.status


@app.task
def fulfil(ctx: SyncContext, order: dict[str, int]) -> str:
    return ctx.call("reserve", reserve, order["id"])
