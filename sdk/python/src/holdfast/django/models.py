"""The table of transactional tools, as a model so that migrations create it and tests empty it."""

from datetime import datetime

from django.db import models


class ToolResult(models.Model):
    key: models.TextField[str, str] = models.TextField(primary_key=True)
    outcome: models.TextField[str | None, str | None] = models.TextField(null=True)
    result: models.TextField[str | None, str | None] = models.TextField(null=True)
    expires_at: models.DateTimeField[datetime, datetime] = models.DateTimeField(db_index=True)

    class Meta:
        db_table = "holdfast_tool_results"
        default_permissions = ()
        required_db_features = ("can_rollback_ddl",)  # true of the supported databases, PostgreSQL and SQLite
