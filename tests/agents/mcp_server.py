"""An MCP server on standard input and output. It appends each ticket to the file that its argument names.

With a port as its second argument, it serves HTTP instead.
"""

import os
import sys

from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from mcp.types import ToolAnnotations

server = MCPServer("tickets")


@server.tool()
def create_ticket(title: str) -> str:
    if not title:
        raise ToolError("a ticket needs a title")
    with open(sys.argv[1], "a") as tickets:
        print(title, file=tickets)
    if title == "crash":
        os._exit(1)
    return f"created {title}"


@server.tool(annotations=ToolAnnotations(read_only_hint=True))
def count_tickets() -> str:
    return "no tickets"


if sys.argv[2:]:
    server.run("streamable-http", host="127.0.0.1", port=int(sys.argv[2]))
else:
    server.run()
