// Stand-ins for the client libraries of other services. They print instead of acting.

const payments = new Map<string, string>();
const deferred = new Set<string>();

/** The service answered that it will not do this. */
export class RefusedError extends Error {}

/** The service refused the connection, or asked to try later. */
export class UnavailableError extends Error {}

export async function charge(card: string, cents: number, idempotencyKey: string): Promise<string> {
  if (card === "expired") throw new RefusedError("the card has expired");
  let id = payments.get(idempotencyKey);
  if (id === undefined) {
    id = `pay-${payments.size + 1}`;
    payments.set(idempotencyKey, id);
    console.log(`charged ${card} ${cents}`);
    if (card === "flaky") throw new Error("the response was lost");
  }
  return id;
}

export async function sendMail(to: string, subject: string): Promise<void> {
  if (!to.includes("@")) throw new RefusedError("invalid address");
  if (to.startsWith("busy") && !deferred.has(to)) {
    deferred.add(to);
    throw new UnavailableError("try later");
  }
  console.log("mailed", to, subject);
  if (to.startsWith("flaky")) throw new Error("the response was lost");
}

export async function startCheck(reference: string): Promise<void> {
  console.log("checking", reference);
}

export async function scan(photo: string): Promise<void> {
  console.log("scanned", photo);
}

export async function resize(photo: string): Promise<string> {
  return `small-${photo}`;
}
