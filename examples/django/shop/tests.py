"""Run with `python manage.py test`."""

from django.test import TestCase

from holdfast.django.testing import run_enqueued

from .models import Stock


class OrderTest(TestCase):
    def test_an_order_reserves_stock(self) -> None:
        Stock.objects.create(sku="mug", units=5)
        self.client.post("/orders", {"sku": "mug", "units": 2})
        [run] = run_enqueued()
        self.assertEqual(run.result(), "reserved")
        self.assertEqual(Stock.objects.get(sku="mug").units, 3)
