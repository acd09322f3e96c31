/**
 * `node test/system/compat/record-080.ts` records what 0.8.0 leaves half-way: a
 * workflow in each phase of accepting code, and the open alert of a failed task.
 */
import type { AlertSender } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay080 } from "./half-way-080-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const old = await loadRelease("0.8.0");
const world = createWorld();
const { clock, random, storage, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";

const send: AlertSender = ({ findings }) => {
  for (const { id, code, status } of findings) did(`alert ${code} ${id} ${status}`);
};

async function deploy(first: string) {
  const tasks = defineHalfWay080(old, { did, isRepaired: false, steps: [first, "charge"] });
  const options = { store: storage.open(), clock, random, tasks, alerts: { send } };
  const app = await drive(old.createApp({ ...options, logger: false }));
  const worker = app.createWorker({ awake: 0, drain: 0 });
  await drive(worker.start());
  return { app, worker };
}

const original = await deploy("load");
for (const id of ["paused", "accepted", "resumed"]) {
  await drive(original.app.tasks.enqueue("invoice", null, { id }));
}
await drive(original.app.tasks.enqueue("mail", null, { id: "mail" }));
await clock.advance("1s");
await drive(original.app.close());

const { app, worker } = await deploy("fetch");
await clock.advance("10m");
await drive(app.tasks.retry("resumed", { acceptCode: true }));
await clock.advance("1m");
await drive(worker.stop());
await drive(app.tasks.retry("accepted", { acceptCode: true }));
await drive(app.close());
await saveLeft(world, "2b19580e", effects);
