/** `node test/system/compat/record-050.ts` records what 0.5.0 leaves half-way. */
import type { App } from "../../../src/index.ts";
import { LARGE_LIMITS } from "../../../src/store/limits.ts";
import { buildRelease } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay050, LARGE_TEXT } from "./half-way-050-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const dist = `${await buildRelease("0.5.0")}/dist`;
const old = { ...(await loadRelease("0.5.0")), ...(await import(`${dist}/ai/index.js`)) };
const world = createWorld(1, LARGE_LIMITS);
const { clock, random, store, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
const tasks = defineHalfWay050(old, { did, isRepaired: false });
const app: App = await old.createApp({ store, clock, random, tasks, payloadBytesMax: 2 ** 21 });

await drive(app.createWorker({ awake: 0 }).start());
await drive(app.tasks.enqueue("report", "May", { id: "failed" }));
await drive(app.tasks.enqueue("report", "June", { id: "delayed", in: "30s" }));
await drive(app.tasks.enqueue("large", LARGE_TEXT, { id: "large" }));
await drive(app.tasks.enqueue("chat", "Mail Ada.", { id: "chat" }));
await drive(app.tasks.enqueue("post", "draft", { id: "draft" }));
await clock.advance("1s");
await drive(app.tasks.enqueue("post", "final", { id: "final" }));
await clock.advance("1s");
await drive(app.close());

await saveLeft(world, "cfc0747b", effects);
