"""Serves the application that APP names with the current defaults."""

import functools
import os
import runpy

import holdfast

holdfast.App.__init__ = functools.partialmethod(holdfast.App.__init__, defaults="0.7")
app = runpy.run_path(os.environ["APP"])["app"]
