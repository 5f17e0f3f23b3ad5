"""The pods encrypt. Once they have stopped, the tables are decrypted in place so that the judges can read them."""

import base64
import json
import re

import psycopg
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from psycopg.types.json import Jsonb

KEY = "5a" * 32
# Table, column, and the rows that may be plaintext because holdfast or a simulated remote wrote them in SQL.
COLUMNS = (
    ("run_data", "input", """input in ('{"steps": []}', '{"$dropped": true}')"""),
    ("run_data", "output", "false"),
    ("run_data", "failure", "failure ->> 'reason' not in ('as asked', 'after its call', 'again')"),
    (  # the database writes a rewind, which has only names
        "run_journal",
        "entries",
        "jsonb_path_exists(entries, 'strict $ ? (@.size() == 1)') and (entries -> 0) - "
        "'{steps,unguard,signal,nth,interrupted,undone,followed,standing,standing_steps,chosen,notices}'::text[] "
        "is not distinct from jsonb_build_object('type', 'rewind')",
    ),
    ("tool_operations", "request_body", "false"),
    ("tool_operations", "result", "status <> 'succeeded' or result = 'null'"),
)


def decrypt(value):
    version, name, _, data = value["$sealed"].split(".")
    raw, associated = base64.b64decode(data), f"{version}\n{name}\n{value['place']}".encode()
    return json.loads(AESGCM(bytes.fromhex(KEY)).decrypt(raw[:12], raw[12:], associated))


def decrypt_reasons(value):
    def plain(match):
        return json.dumps(decrypt({"$sealed": match[1], "place": "text"}))

    return json.loads(re.sub(r'"\$sealed:([^$]*)\$"', plain, json.dumps(value)))


def decrypt_tables(dsn):
    """Returns a violation for each column that held a payload in plaintext."""
    violations = []
    with psycopg.connect(dsn) as db:
        for table, column, exempt in COLUMNS:
            rows = f"from holdfast.{table} where"
            plain = db.execute(f"select {column} {rows} not {column} ? '$sealed' and not ({exempt})").fetchall()
            if plain:
                violations.append(f"{len(plain)} plaintext values in {table}.{column}: {plain[:3]}")
            sealed = db.execute(f"select {column}, ctid::text {rows} {column}::text ~ '[$]sealed'").fetchall()
            db.cursor().executemany(
                f"update holdfast.{table} set {column} = %s where ctid = %s::tid",
                [
                    (Jsonb(decrypt(value) if "$sealed" in value else decrypt_reasons(value)), ctid)
                    for value, ctid in sealed
                ],
            )
    return violations
