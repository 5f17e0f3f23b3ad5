"""Submits a job, and delivers a webhook to the task check-7."""

from app import on_webhook, thumbnail

import holdfast

# docs/guides/submitting.md
with holdfast.Client() as client:
    task = client.submit(thumbnail, {"name": "cat.jpg"}, task_id="thumbnail-42")
    print(task.result(timeout="2m"))

    on_webhook(client, {"id": "evt-1", "reference": "check-7", "status": "passed"})
