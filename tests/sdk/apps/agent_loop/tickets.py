"""An MCP server that stores tickets in tickets.db. Usage: tickets.py [PORT]"""

import contextlib
import sqlite3
import sys

import uvicorn
from mcp.server.mcpserver import MCPServer

server = MCPServer("tickets")


@server.tool()
def create_ticket(title: str, key: str) -> dict[str, int]:
    """Create a ticket, or return the one that was created with this key."""
    with contextlib.closing(sqlite3.connect("tickets.db", isolation_level=None)) as db:
        db.execute("CREATE TABLE IF NOT EXISTS tickets (id INTEGER PRIMARY KEY, key TEXT UNIQUE, title TEXT)")
        db.execute("INSERT OR IGNORE INTO tickets (key, title) VALUES (?, ?)", (key, title))
        return {"id": db.execute("SELECT id FROM tickets WHERE key = ?", (key,)).fetchone()[0]}


if __name__ == "__main__":
    uvicorn.run(server.streamable_http_app(), host="127.0.0.1", port=int(sys.argv[1]) if sys.argv[1:] else 8702)
