// Next.js calls register() once, when a server starts.
export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { app } = await import("./shop.js");
    await app.connect();
  }
}
