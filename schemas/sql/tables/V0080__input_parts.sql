-- The large strings in the inputs and journals of a chat, such as attachments. Its runs share them; see continuation/input_parts.sql.
CREATE TABLE @schema@.input_parts (
    id      text    COLLATE "C" PRIMARY KEY,
    holders integer NOT NULL, -- how many rows of run_data and run_journal name it
    value   text    NOT NULL  -- as in a JSON string, without the quotes
);

-- NULL if the input is whole. Otherwise {mark, ids, bytes}: in a string of the input, the mark and an ID stand for that part,
-- and bytes is the size of the whole input.
ALTER TABLE @schema@.run_data ADD COLUMN input_parts jsonb;
ALTER TABLE @schema@.run_journal ADD COLUMN input_parts jsonb; -- the same for entries
