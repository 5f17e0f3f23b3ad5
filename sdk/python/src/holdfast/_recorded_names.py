"""Keeps the module names under which journals, pickles and warning filters know the SDK's classes."""

import sys

from ._run._actions import Retry
from ._run._live import Request
from ._tools._tools import Accepted
from ._tools._undo import Undo
from ._values._json import Unstorable
from ._values._type_changes import TypeChangeWarning
from ._values._values import TooLarge

for cls in (Accepted, Request, Retry, TooLarge, TypeChangeWarning, Undo, Unstorable):
    recorded = "holdfast." + cls.__module__.rpartition(".")[2]
    setattr(sys.modules.setdefault(recorded, sys.modules[cls.__module__]), cls.__name__, cls)
    cls.__module__ = recorded
