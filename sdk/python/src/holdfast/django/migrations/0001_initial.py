"""Creates the table of transactional tools."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            name="ToolResult",
            fields=[
                ("key", models.TextField(primary_key=True, serialize=False)),
                ("outcome", models.TextField(null=True)),
                ("result", models.TextField(null=True)),
                ("expires_at", models.DateTimeField(db_index=True)),
            ],
            options={
                "db_table": "holdfast_tool_results",
                "default_permissions": (),
                "required_db_features": ("can_rollback_ddl",),
            },
        ),
    )
