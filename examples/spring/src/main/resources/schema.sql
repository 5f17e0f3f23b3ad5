-- The application's own tables. Nothing here prevents a second payment; the transactional tool does.
CREATE TABLE IF NOT EXISTS invoices (id text PRIMARY KEY, cents bigint NOT NULL);
CREATE TABLE IF NOT EXISTS payments (invoice text NOT NULL REFERENCES invoices, charge text NOT NULL);
