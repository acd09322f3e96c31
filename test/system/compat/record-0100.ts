/**
 * `node test/system/compat/record-0100.ts` records what 0.10.0 leaves half-way: a loop
 * with numbered steps, and BullMQ's jobs in each state, with a scheduler.
 */
import type * as current from "../../../src/bullmq/index.ts";
import { buildRelease } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay0100, processor0100 } from "./half-way-0100-tasks.ts";
import { saveLeft } from "./left-records.ts";
import { loadRelease } from "./load-release.ts";

// Stored errors would contain local paths.
Error.stackTraceLimit = 0;

const old = await loadRelease("0.10.0");
const bull: typeof current = await import(`${await buildRelease("0.10.0")}/dist/bullmq/index.js`);
const world = createWorld();
const { clock, random, storage, drive } = world;
const effects: string[] = [];
const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";

const tasks = defineHalfWay0100(old, did);
const options = { store: storage.open(), clock, random, tasks, logger: false } as const;
const app = await drive(old.createApp(options));
await drive(app.createWorker({ awake: 0, drain: 0 }).start());
await drive(app.tasks.enqueue("letters", null, { id: "letters" }));
await clock.advance("40m");

const queue = new bull.Queue("mail", { app });
const worker = new bull.Worker("mail", processor0100(did), { app });
const backoff = { type: "fixed", delay: 600_000 };
await drive(queue.add("done", { to: "ada" }, { jobId: "done" }));
await drive(queue.add("flaky", { to: "bob" }, { jobId: "failed" }));
await drive(queue.add("flaky", { to: "cyd" }, { jobId: "retried", attempts: 2, backoff }));
await clock.advance("1m");
await drive(worker.close());
await drive(queue.add("waiting", { to: "dan" }, { jobId: "waiting" }));
await drive(queue.add("delayed", { to: "eve" }, { jobId: "delayed", delay: 900_000 }));
const template = { name: "digest", data: { to: "all" } };
await drive(queue.upsertJobScheduler("digest", { pattern: "0 2 * * *", tz: "UTC" }, template));
await drive(queue.close());
await drive(app.close());
await saveLeft(world, "1ac0ec46", effects);
