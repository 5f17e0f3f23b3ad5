"""Which topics a database has never read."""

from retention_calls import call


def unread(db, *topics):
    return call(db, "declare_sources", topics=list(topics))["unread"]


def test_a_topic_keeps_its_first_declaration_until_it_is_read(db):
    unread(db, "orders", "orders")
    db.sql("UPDATE @schema@.source_topics SET declared_at = to_timestamp(5)")
    assert unread(db, "orders") == {"orders": 5000}
    db.sql("INSERT INTO @schema@.intake_positions VALUES ('orders', 0, 0), ('upgraded', 3, 7)")
    assert list(unread(db, "orders", "upgraded", "other")) == ["other"]


def test_a_move_to_another_cluster_makes_no_topic_new(db):
    db.sql("INSERT INTO @schema@.intake_positions VALUES ('orders', 0, 7), ('orders', 1, 7)")
    assert call(db, "accept_cluster", cluster="other")["outcome"] == "ok"
    assert unread(db, "orders") == {}
