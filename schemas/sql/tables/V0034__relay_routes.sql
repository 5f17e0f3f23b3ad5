-- A route is a shard of the outbox that is published to a topic other than the results topic.
CREATE TABLE @schema@.relay_routes (
    shard     integer GENERATED ALWAYS AS IDENTITY (START WITH 1000) PRIMARY KEY,
    topic     text NOT NULL UNIQUE,
    selector  text, -- 'tenant:NAME' or 'handler:NAME' while their result events go here
    wanted_at timestamptz NOT NULL DEFAULT '-infinity' -- when a pod last had it in its configuration
);
CREATE INDEX relay_routes_selector_idx ON @schema@.relay_routes (selector) WHERE selector IS NOT NULL;
