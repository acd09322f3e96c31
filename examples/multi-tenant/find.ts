/** Enqueues a task for another tenant, and lists that tenant's tasks. */
import { ingest, openApp } from "./tasks.ts";

await using app = await openApp();
await ingest.delay({ tenant: "globex", file: "payroll.pdf" }, { tags: ["order:A-19"] });

const { items } = await app.tasks.list({ tag: "tenant:globex" });
for (const { name, tags } of items) console.log(name, ...tags); // ingest tenant:globex order:A-19
