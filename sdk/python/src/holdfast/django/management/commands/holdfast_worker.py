"""`manage.py holdfast_worker`."""

from typing import Any

from django.core.management.base import BaseCommand, CommandParser
from django.db import connections

from ..._project import load, setting


class Command(BaseCommand):
    help = "Executes the project's holdfast tasks and tools until it is stopped."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument(
            "--socket", help="The pod's socket. Default: $HOLDFAST_WORKER_SOCKET, or that of holdfast up."
        )

    def handle(self, *_: Any, **options: Any) -> None:
        app = load()
        connections.close_all()
        app.serve(options["socket"] or setting("SOCKET"))
