"""The shared fixtures of tests/lib."""
from tests.lib.certificates import certificates  # noqa: F401
from tests.lib.fixtures import build, console, house, kafka, new_site, postgres, prefix, redis  # noqa: F401
