// Chats whose turns are separate runs, and the routes that Vercel's useChat needs. See docs/guides/chat.md.
export { Chats } from "./client.js";
export { chatTask } from "./task.js";
export type { Attachment, Turn } from "./turn.js";
