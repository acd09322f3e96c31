/**
 * The program of a process under load: `program.ts <setup as JSON>`. It reports `ready`, answers
 * every `measure` with its measurements, and ends at `stop`.
 */

import { defineTasks } from "../../chaos/actors/handlers.ts";
import { chanceFor } from "../../sim/engine/chance.ts";
import { createApp } from "../../src/app/app.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import type { BeatOptions } from "../../src/beat/beat-options.ts";
import { openOwnGauge } from "../gauges/own-gauge.ts";
import { leak } from "./leak.ts";
import { QUEUE, User } from "./user.ts";

/** The parameters of the program. */
export interface Setup {
  readonly name: string;
  readonly role: "worker" | "user";
  readonly store: string;
  readonly seed: number;
  readonly beat: BeatOptions;
  /** The name of a deliberate leak. */
  readonly leak?: string;
}

/** Commands to the program. */
export type Command = "measure" | "stop";

/** Messages from the program. */
export type Notice = "ready" | Readonly<Record<string, number>>;

/** Interval at which a worker is stopped and replaced by another one within the same app. */
const WORKER_MS = 60_000;
const WORKER = { concurrency: 8, queues: [QUEUE], leaseTtl: "5s", drain: "2s" } as const;

const { name, role, store, seed, beat, leak: leaking } = JSON.parse(process.argv[2] ?? "") as Setup;
const gauge = openOwnGauge();
const tasks = role === "worker" ? defineTasks(name, systemClock, undefined) : [];
const app = await createApp({ store, tasks, beat, logger: false });
const chance = chanceFor(seed, name);
const user = new User({ app, url: store, clock: systemClock, chance });
const over = new AbortController();
// The parent process is gone.
process.on("disconnect", () => process.exit(1));
process.on("message", (command: Command) => {
  if (command === "measure") say({ ...gauge(), ...(role === "user" ? user.progress : {}) });
  else over.abort();
});
over.signal.addEventListener("abort", () => user.stop());
if (leaking !== undefined) void leak(leaking, app, systemClock);
say("ready");
await (role === "worker" ? work() : user.run());
await app.close();
process.exit(0);

function say(notice: Notice): void {
  process.send?.(notice);
}

async function work(): Promise<void> {
  while (!over.signal.aborted) {
    const worker = app.createWorker(WORKER);
    await worker.start();
    await systemClock.sleep(WORKER_MS, over.signal).catch(() => {});
    await worker.stop();
  }
}
