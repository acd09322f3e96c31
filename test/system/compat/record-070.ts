/**
 * `node test/system/compat/record-070.ts` records what 0.7.0 leaves half-way: cancels
 * without undos, a workflow that a bad deploy has paused, and an edited schedule.
 */
import { buildRelease } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay070 } from "./half-way-070-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const folder = await buildRelease("0.7.0");
const old = await loadRelease("0.7.0");
const { terminatePart } = await import(`${folder}/src/broker/moves/terminate.ts`);
const { readTask } = await import(`${folder}/src/task/read/task-reader.ts`);
const world = createWorld();
const { clock, random, storage, store, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";

async function deploy(isRenamed: boolean) {
  const code = defineHalfWay070(old, { did, isRepaired: false, isRenamed });
  const app = await drive(old.createApp({ store: storage.open(), clock, random, ...code }));
  await drive(app.createWorker({ awake: 0, drain: 0 }).start());
  return app;
}

const app = await deploy(false);
await drive(app.tasks.enqueue("trip", 1, { id: "trip" }));
await drive(app.tasks.enqueue("order", null, { id: "order" }));
await drive(app.tasks.enqueue("invoice", null, { id: "invoice" }));
await drive(app.schedules.create("edited", { task: "report", input: "", cron: "0 3 15 * *" }));
await drive(app.schedules.edit("edited", { cron: "0 4 15 * *", input: "edited" }));
await clock.advance("1s");
await drive(app.tasks.cancel("order"));
await clock.advance("1s");
await drive(app.tasks.cancel("order", { undo: false }));
await drive(app.close());

const renamed = await deploy(true);
await clock.advance("10m");
await drive(renamed.close());

// The caller dies after its first commit, which leaves the child tasks open.
const cancel = { at: clock.now(), graceMs: 0 };
await store.commit([await terminatePart(store, await readTask(store, "trip"), cancel)]);
await saveLeft(world, "4a27ab9f", effects);
