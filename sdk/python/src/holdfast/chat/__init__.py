"""Chats whose turns are separate runs, and the routes that Vercel's useChat needs. See docs/guides/chat.md."""

from ._client import STREAM_HEADERS, ChatError, Chats, ChatStream
from ._task import chat_task
from ._turn import Attachment, Turn

__all__ = ["STREAM_HEADERS", "Attachment", "ChatError", "ChatStream", "Chats", "Turn", "chat_task"]
