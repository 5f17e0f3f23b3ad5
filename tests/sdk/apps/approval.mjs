// A payment that needs approval, unless OLD_BUILD is set. approval.py is the same application.
import { App, CallFailed } from "holdfast-sdk";

export const app = new App();
app.tool("pay", process.env.OLD_BUILD ? {} : { approval: "required", approvalTimeout: "1h" }, (op, { cents }) => cents);

const order = app.task("order", async (ctx, { cents, tool = "pay" }) => {
  try {
    return await ctx.call("pay", tool, { cents });
  } catch (error) {
    if (error instanceof CallFailed) return error.failure;
    throw error;
  }
});
app.task("parent", (ctx, input) => ctx.child("order", order, input));
app.serve();
