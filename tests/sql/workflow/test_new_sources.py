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


def test_a_source_is_added_until_it_is_admitted(db):
    def declare(field, *names):
        sources = [{"topic": "orders", "name": name} for name in names]
        return list(call(db, "declare_sources", topics=["orders"], **{field: sources})["added"] or ())

    assert declare("sources", "first") == []  # nothing is known of the sources before an upgrade
    declare("admitted", "first")
    assert [declare("sources", "first", "second") for _ in range(2)] == [["second"]] * 2
    declare("admitted", "second")
    assert declare("sources", "first", "second") == []


def test_only_the_sources_of_an_earlier_release_need_no_order(db):
    def earlier(topic, *names):
        sources = [{"topic": topic, "name": name} for name in names]
        found = call(db, "declare_sources", topics=[topic], sources=sources)["earlier"]
        call(db, "declare_sources", topics=[topic], admitted=sources)
        return list(found or ())

    unread(db, "declared")
    db.sql("INSERT INTO @schema@.intake_positions VALUES ('read', 0, 7)")
    db.sql("UPDATE @schema@.control SET once_since = clock_timestamp()")
    for topic in "declared", "read":
        assert earlier(topic, "old") == earlier(topic, "old", "new") == earlier(topic, "old", "new") == ["old"]
    assert earlier("other", "new") == []
    db.sql("INSERT INTO @schema@.intake_positions VALUES ('other', 0, 7)")
    assert earlier("other", "new") == []


def test_a_move_to_another_cluster_makes_no_topic_new(db):
    db.sql("INSERT INTO @schema@.intake_positions VALUES ('orders', 0, 7), ('orders', 1, 7)")
    assert call(db, "accept_cluster", cluster="other")["outcome"] == "ok"
    assert unread(db, "orders") == {}
