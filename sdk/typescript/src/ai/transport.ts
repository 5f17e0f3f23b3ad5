// Recognizes the errors of a request that never left the process.
import { isObject } from "../values/values.js";

const BEFORE_SENDING =
  /^(UND_ERR_CONNECT_TIMEOUT|CERT_HAS_EXPIRED|ERR_TLS_CERT_ALTNAME_INVALID|UNABLE_TO_VERIFY_LEAF_SIGNATURE|.*SELF_SIGNED_CERT.*)$/;
const MCP_CLOSED = /^(Attempted to send a request from a closed client|(StdioClientTransport n|MCP SSE Transport Error: N)ot connected)$/;
const MCP_WRAPPER = "Failed to process server response";
/** The transport of a restarted server refuses a missing or unknown session with these. */
const MCP_NO_SESSION = [400, 404];

/** Only known wrappers are opened: a client that retries reports its last attempt, and an earlier one may have left. */
export function neverSent(error: unknown): boolean {
  if (!isObject(error)) return false;
  const { code, syscall, message, name } = error;
  if (syscall === "connect" || syscall === "getaddrinfo" || BEFORE_SENDING.test(String(code))) return true;
  if (Array.isArray(error.errors)) return error.errors.length > 0 && error.errors.every(neverSent); // one for each address
  if (String(name).endsWith("MCPClientError")) {
    if (code !== undefined) return false; // the server has reported it
    if (message === MCP_WRAPPER) return neverSent(error.cause);
    return MCP_CLOSED.test(String(message)) || MCP_NO_SESSION.includes(Number(error.statusCode));
  }
  return (message === "fetch failed" || error.isAxiosError === true) && neverSent(error.cause);
}
