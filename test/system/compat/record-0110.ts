/**
 * `node test/system/compat/record-0110.ts` records what 0.11.0 leaves half-way: a
 * workflow with the note of an enqueue, and a call by name whose key has an entry under `ran/`.
 */
import { createWorld } from "../../support/world.ts";
import { defineHalfWay0110 } from "./half-way-0110-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

const old = await loadRelease("0.11.0");
const world = createWorld();
const { clock, random, storage, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";

const options = { clock, random, logger: false } as const;
const tasks = defineHalfWay0110(old, did);
const app = await drive(old.createApp({ ...options, store: storage.open(), tasks }));
const byName = await drive(old.createApp({ ...options, store: storage.open() }));
await drive(app.tasks.enqueue("order", null, { id: "order" }));
await drive(app.tasks.enqueue("sync", "ada", { id: "first" }));
await drive(byName.tasks.enqueue("sync", "ada", { id: "again", in: "30m" }));
await drive(app.createWorker({ awake: 0, drain: 0 }).start());
await clock.advance("10m");
await drive(Promise.all([app.close(), byName.close()]));
await saveLeft(world, "f55847ae", effects);
