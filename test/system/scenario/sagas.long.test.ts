import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { STEADY_BEAT } from "../../support/leases.ts";
import { scenarioStores } from "./stores.ts";
import { saga, tasks, whichRound } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

const COUNT = 90;
const ROUNDS = ["1 a", "1 b", "1 c", "1 undo-c", "2 a", "2 b", "2 c", "2 undo-c"];
const AFTER = {
  succeeded: ["2 d"],
  failed: ["2 undo-b", "2 undo-a"],
  cancelled: ["2 undo-b", "2 undo-a"],
};

/**
 * Runs one saga to its end, and returns its state. One that succeeds is retried from its last step.
 */
async function play(id: string, log: string, fate: string): Promise<string> {
  const task = await saga.delay({ log, round: 1, fate }, { id });
  for (const round of [1, 2]) {
    for await (const { progress } of task.watch()) {
      if (isDeepStrictEqual(progress?.detail, { round })) break;
    }
    expect(await task.ask(whichRound)).toBe(round);
  }
  if (fate === "cancelled") await task.cancel();
  const { state } = await task.settle();
  return state === "succeeded" ? (await (await task.retry({ from: "d" })).settle()).state : state;
}

test.each(scenarioStores)(
  "$name: sagas loop, answer and undo each step in order, while workers are killed",
  { timeout: 2 * HANG_MS },
  async ({ open }) => {
    await using store = await open();
    const log = join(store.directory, "log");
    await writeFile(log, "");
    await using app = await createApp({ store: store.url, tasks, beat: STEADY_BEAT });
    // A Beat that outlives the workers spares the wait for its lease.
    app.createBeat().start();
    const start = (awake: number) =>
      WorkerChild.start(store.url, { concurrency: 8, awake }, { beat: false });
    await using _steady = await start(0);
    const fates = Array.from({ length: COUNT }, (_, n) => Object.keys(AFTER)[n % 3] as "failed");
    let [isOver, kills] = [false, 0];
    const ends = Promise.all(fates.map((fate, n) => play(`s${n}`, log, fate))).finally(() => {
      isOver = true;
    });
    for (; !isOver; kills += 1) {
      await using victim = await start(kills % 2 === 0 ? 5_000 : 0);
      await Promise.race([victim.seen("etask:task:taken", COUNT / 2).catch(() => {}), ends]);
      await victim.kill(app.store);
    }
    expect(await ends).toEqual(fates);
    expect(kills).toBeGreaterThan(1);
    const lines = (await readFile(log, "utf8")).trimEnd().split("\n");
    for (const [n, fate] of fates.entries()) {
      const own = lines
        .filter((each) => each.startsWith(`s${n} `))
        .map((each) => each.replace(/^\S+ /, ""));
      // What a kill has interrupted is repeated, but only before anything later.
      const once = own.filter((each, index) => each !== own[index - 1]);
      expect(once, `s${n}`).toEqual([...ROUNDS, ...AFTER[fate]]);
    }
  },
);
