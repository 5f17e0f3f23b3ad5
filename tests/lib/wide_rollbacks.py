"""Makes small rollbacks follow a plan, so that the tests of the narrow engine also test the wide one."""

import contextlib
import re


@contextlib.contextmanager
def every_family_wide(db):
    """Lowers the number of operations above which a family is wide to -1, in all sessions. `db` is a superuser's."""
    original = db.one("SELECT pg_get_functiondef('@schema@.is_wide_family'::regproc)")
    forced, replaced = re.subn(r"(p_limit integer DEFAULT) [^)]+", r"\1 -1", original)
    assert replaced == 1, original
    db.sql(forced)
    try:
        yield
    finally:
        db.sql(original)
