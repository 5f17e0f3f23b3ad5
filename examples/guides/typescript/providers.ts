// The recipe of the payment guide for fetch.
import { App, NotSent, type Operation, Rejected } from "holdfast-sdk";

export const app = new App();

export async function charge(op: Operation, order: { card: string; cents: number }): Promise<string> {
  const response = await fetch(`${process.env.PAYMENTS_URL}/charges`, {
    method: "POST",
    headers: { Authorization: `Bearer ${process.env.PAYMENTS_KEY}`, "Content-Type": "application/json", "Idempotency-Key": op.key },
    body: JSON.stringify(order),
    redirect: "manual", // after a redirect, a refused connection would prove nothing
    signal: AbortSignal.timeout(8000),
  }).catch((error) => {
    throw ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN"].includes(error.cause?.code) ? new NotSent(error.cause.code) : error;
  });
  const body = await response.text();
  if ([401, 403, 429].includes(response.status)) throw new NotSent(`HTTP ${response.status}`);
  if ([400, 402, 422].includes(response.status)) throw new Rejected(body, { replayed: response.headers.has("idempotent-replayed") });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  return JSON.parse(body).id;
}

app.tool("charge", { capability: "idempotency_key", retention: "23h", replaysErrors: true }, charge);
