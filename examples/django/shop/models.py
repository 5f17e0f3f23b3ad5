"""The shop's tables."""

from django.db import models


class Stock(models.Model):
    sku: models.TextField[str, str] = models.TextField(primary_key=True)
    units: models.IntegerField[int, int] = models.IntegerField()


class Order(models.Model):
    sku: models.TextField[str, str] = models.TextField()
    units: models.PositiveIntegerField[int, int] = models.PositiveIntegerField()
    status: models.TextField[str, str] = models.TextField(default="placed")
