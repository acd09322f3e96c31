/**
 * `node test/system/compat/record-060.ts` records what 0.6.0 leaves half-way, in a
 * store of layout 3 that was restored from a backup and is paused for a review.
 */
import type { App } from "../../../src/index.ts";
import { buildRelease } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay060 } from "./half-way-060-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const folder = await buildRelease("0.6.0");
const old = { ...(await loadRelease("0.6.0")), ...(await import(`${folder}/dist/ai/index.js`)) };
const { upgradeLayout } = await import(`${folder}/src/task/processes/layout-upgrade.ts`);
const { RestoredStore } = await import(`${folder}/src/app/restore/restored.ts`);
const world = createWorld();
const { clock, random, storage, store, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
const tasks = defineHalfWay060(old, { did, isRepaired: false });
const open = () => drive<App>(old.createApp({ store: storage.open(), clock, random, tasks }));
const work = (app: App) => drive(app.createWorker({ queues: ["default"], awake: 0 }).start());

await drive((await open()).close());
await drive(upgradeLayout(store));

const app = await open();
await work(app);
await drive(app.tasks.enqueue("order", null, { id: "order" }));
await drive(app.tasks.enqueue("renewal", null, { id: "renewal", in: "4s" }));
await drive(app.tasks.enqueue("report", null, { id: "report" }));
await drive(app.tasks.enqueue("format", "sdb", { id: "format" }));
await drive(app.tasks.enqueue("chat", "Mail Ada.", { id: "chat" }));
await drive(app.tasks.enqueue("post", "draft", { id: "draft" }));
await clock.advance("1s");
await drive(app.tasks.enqueue("post", "final", { id: "final" }));
await clock.advance("1s");
await drive(app.close());

// The restore loses the start of the renewal, but not its side effect.
const backup = storage.revision;
const lost = await open();
await work(lost);
await clock.advance("3s");
await drive(lost.close());
storage.restore(backup, storage.revision);

const restored = new RestoredStore(storage.open(), { clock, random });
await drive(restored.record());
await drive(restored.pauseQueues());
await saveLeft(world, "7ab7035f", effects);
