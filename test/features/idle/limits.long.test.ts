import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { WorkerChild } from "../../system/scenario/worker-child.ts";
import { ROOMY } from "./support.ts";

const PROGRAM = new URL("./worker-program.ts", import.meta.url);
const TAKEN = "etask:task:taken";
const FINISHED = "etask:task:finished";
/** For each node one thing at a time, whatever it is. */
const LIMIT = { across: "node", key: "n1", running: 1 } as const;

for (const { name, open } of scenarioStores) {
  test(`idle: a process gives back the permit that a task in another one needs, on ${name}`, async () => {
    await using opened = await open();
    await using app = await createApp({ store: opened.url, tasks: [], beat: false });
    const start = (queue: string) =>
      WorkerChild.start(opened.url, { queues: [queue], idle: ROOMY }, {}, PROGRAM);
    await using idle = await start("idle");
    await using other = await start("default");
    const scrub = { when: "idle", preempt: true, queue: "idle", limit: LIMIT } as const;
    await app.tasks.enqueue("scrub", 3_600_000, { ...scrub, id: "scrubbed" });
    await idle.seen(TAKEN);
    for (let round = 1; round <= 3; round += 1) {
      const format = await app.tasks.enqueue("quick", round, { limit: LIMIT });
      expect(await format.result({ timeout: HANG_MS })).toBe(round);
      await idle.seen(FINISHED, round);
      expect(idle.all(FINISHED).at(-1)).toMatchObject({ id: "scrubbed", state: "released" });
      // And it goes on when nobody waits any more.
      await idle.seen(TAKEN, round + 1);
    }
    expect(other.all(TAKEN)).toHaveLength(3);
  });
}
