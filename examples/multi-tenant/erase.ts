/** Erases a tenant. Stop enqueuing for it first, and keep the workers running for the undos. */
import { openApp } from "./tasks.ts";

await using app = await openApp();
const { complete, left } = await app.erase({ tag: "tenant:acme", timeout: "1m" });
console.log(complete ? "erased" : left);
