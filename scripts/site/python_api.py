"""Runs pdoc on the Python SDK. The argument is the output folder."""

import sys
import warnings
from pathlib import Path

import django
import pdoc
import pdoc.render
from django.conf import settings

MODULES = ("chat", "django", "django.testing", "events", "openai_agents", "options", "pydantic_ai", "testing")

warnings.filterwarnings("ignore", "Cannot determine where")  # one for each inherited key of a TypedDict
settings.configure(INSTALLED_APPS=["holdfast.django"])  # pdoc imports a module with models
django.setup()
pdoc.render.configure(show_source=False)
pdoc.pdoc("holdfast", *(f"holdfast.{name}" for name in MODULES), output_directory=Path(sys.argv[1]))
