"""Django support. Add "holdfast.django" to INSTALLED_APPS, and register tasks on `app` in modules named tasks.py."""

from ._project import app, connect, enqueue

__all__ = ["app", "connect", "enqueue"]
