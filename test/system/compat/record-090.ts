/**
 * `node test/system/compat/record-090.ts` records what 0.9.0 leaves half-way: a
 * workflow whose child has ended twice, and a task that has failed with a routine error.
 */
import { createWorld } from "../../support/world.ts";
import { defineHalfWay090 } from "./half-way-090-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const old = await loadRelease("0.9.0");
const world = createWorld();
const { clock, random, storage, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";

async function deploy(isRepaired: boolean) {
  const tasks = defineHalfWay090(old, { did, isRepaired });
  const options = { store: storage.open(), clock, random, tasks, logger: false } as const;
  const app = await drive(old.createApp(options));
  await drive(app.createWorker({ awake: 0, drain: 0 }).start());
  return app;
}

const broken = await deploy(false);
for (const id of ["trip", "card"]) await drive(broken.tasks.enqueue(id, null, { id }));
await clock.advance("1m");
await drive(broken.close());

const repaired = await deploy(true);
await drive(repaired.tasks.retry("trip/hotel"));
await clock.advance("1m");
await drive(repaired.close());
await saveLeft(world, "067bea87", effects);
