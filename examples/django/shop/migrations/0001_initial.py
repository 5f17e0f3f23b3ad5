"""Creates the tables, with 1,000 units of tea."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            "Stock", [("sku", models.TextField(primary_key=True, serialize=False)), ("units", models.IntegerField())]
        ),
        migrations.CreateModel(
            "Order",
            [
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("sku", models.TextField()),
                ("units", models.PositiveIntegerField()),
                ("status", models.TextField(default="placed")),
            ],
        ),
        migrations.RunSQL("INSERT INTO shop_stock VALUES ('tea', 1000)", migrations.RunSQL.noop),
    )
