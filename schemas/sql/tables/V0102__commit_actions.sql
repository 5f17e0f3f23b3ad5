-- What commit_step() has decided to do with a batch. A list that would be empty is NULL.
CREATE TYPE @schema@.commit_actions AS (
    -- By item.
    problems  jsonb[],   -- why it is refused; see commit_problems.sql
    writes    boolean[], -- it is accepted, and has not been applied before
    endings   text[],    -- succeeded or failed, if its run ends
    waits     boolean[], -- its run waits
    live      boolean[], -- its run waits and keeps its lease
    -- Lists of items.
    written   integer[],
    refused   integer[],
    ended     integer[],
    linked    integer[], -- ended, and not the success of a plain run
    retried   integer[],
    -- Lists of runs.
    released  uuid[],
    holders   uuid[],    -- they have succeeded, and hand over their key
    parked    uuid[],
    ready     uuid[],
    listening uuid[],    -- they are live, and their wait may be over already
    -- For the batch.
    listens   boolean    -- a run waits for keyed events, or did so far
);
