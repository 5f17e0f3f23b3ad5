// Submits a job, and delivers a webhook to the task check-7.
import { Client } from "holdfast-sdk";
import { onWebhook, thumbnail } from "./app.js";

// docs/guides/submitting.md
await using client = new Client();
const task = await client.submit(thumbnail, { name: "cat.jpg" }, { taskId: "thumbnail-42" });
console.log(await task.result({ timeout: "2m" }));

await onWebhook(client, { id: "evt-1", reference: "check-7", status: "passed" });
