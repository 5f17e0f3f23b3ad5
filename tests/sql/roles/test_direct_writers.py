"""direct_writers() names each role that can write to a table without the interface functions."""

import uuid

import pytest


@pytest.mark.parametrize(
    "grant, column",
    [
        ("GRANT SELECT ON holdfast.agent_runs TO {role}", None),
        ("GRANT holdfast_worker, holdfast_operator TO {role}", None),
        ("GRANT INSERT ON holdfast.ready TO {role}", "others"),
        ("GRANT UPDATE (status) ON holdfast.agent_runs TO {role}", "others"),
        ("GRANT TRUNCATE ON holdfast.tool_operations TO {role}_group", "others"),
        ("GRANT DELETE ON holdfast.worker_leases TO PUBLIC", "others"),
        ("GRANT pg_write_all_data TO {role}", "others"),
        ("GRANT holdfast_owner TO {role}_group", "administrators"),
        ("ALTER ROLE {role}_group SUPERUSER", "administrators"),
    ],
)
def test_role_is_listed(db, grant, column):
    role = f"writer_{uuid.uuid4().hex}"
    with db.connection.transaction(force_rollback=True):  # roles are shared with concurrent tests
        db.sql(f"CREATE ROLE {role}_group")
        db.sql(f"CREATE ROLE {role} LOGIN NOINHERIT IN ROLE {role}_group")
        db.sql(grant.format(role=role))
        (row,) = db.sql("SELECT * FROM @iface@.direct_writers()")
    for name in ("administrators", "others"):
        assert (role in (getattr(row, name) or "").split(", ")) == (name == column)
