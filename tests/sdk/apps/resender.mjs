// Submits "u" with another input, retries "t", submits it again, and prints the outcomes. See test_resending.py.
import { Client } from "holdfast-sdk";

const client = new Client();
const retried = await client.retry("t");
const other = await client.submit("second_time", { n: 2 }, { taskId: "u" });
console.log("sent");
console.log(await other.result().catch((error) => error.status));
console.log(await retried.result());
console.error("resending");
console.log(await (await client.submit("second_time", {}, { taskId: "t" })).result());
await client.close();
