// Publishes to the application's own topic. publish.py is the same application.
import { existsSync } from "node:fs";
import { App, Fail } from "holdfast-sdk";

const app = new App();

app.task("ship", async (ctx, { topic }) => {
  ctx.publish(topic, "k", { z: 1234567890123456789n, a: "é" }, { trace: "t", raw: Uint8Array.of(255, 0) });
  await ctx.sleep("10ms");
  ctx.publish(topic, Buffer.from("k"), Uint8Array.of(0, 255));
  try {
    await ctx.step("check", () => {
      if (!existsSync(`${process.env.D}/fixed`)) throw new Fail("broken");
    });
  } finally {
    ctx.publish(topic, "k", null);
  }
  ctx.publish(topic, "k", "done");
});

app.serve();
