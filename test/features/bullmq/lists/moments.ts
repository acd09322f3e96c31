/** Moves a job between any two reads of a list or count, and checks that it is there once. */
import { expect } from "vitest";
import type { App } from "../../../../src/index.ts";
import { type CountingStore, HOUR, idsOf, type openCounted } from "./counted.ts";

const ID = "bull-mail.only";

type Counted = Awaited<ReturnType<typeof openCounted>>;
type Change = () => Promise<unknown>;

/** Gets a job that waits, and brings it into its first state. Returns the move to its second. */
type Move = (tasks: App["tasks"]) => Promise<Change>;

export const MOVES = {
  "waiting to delayed": async (tasks) => () => tasks.edit(ID, { in: HOUR }),
  async "delayed to waiting"(tasks) {
    await tasks.edit(ID, { in: HOUR });
    return () => tasks.edit(ID, { in: 0 });
  },
  async "active to waiting"(tasks) {
    const taken = await tasks.take(ID);
    return async () => taken?.release();
  },
  async "active to completed"(tasks) {
    const taken = await tasks.take(ID);
    return async () => taken?.succeed();
  },
  async "failed to waiting"(tasks) {
    await (await tasks.take(ID))?.fail(new Error("no"));
    return () => tasks.retry(ID);
  },
} satisfies Record<string, Move>;

/**
 * Calls `check` once for each of the ranges that it reads, and makes a change just before that
 * read. `prepare` starts each round, and returns the change.
 */
export async function changeBeforeEachRead(
  store: CountingStore,
  prepare: () => Promise<Change>,
  check: () => Promise<unknown>,
): Promise<void> {
  const pass = async () => {};
  for (let position = 1; ; position += 1) {
    const change = await prepare();
    let reads = 0;
    store.beforeRange = async () => {
      reads += 1;
      if (reads < position) return;
      store.beforeRange = pass;
      await change();
    };
    await check().finally(() => (store.beforeRange = pass));
    if (reads >= position) continue;
    expect(reads).toBeGreaterThan(1);
    await change();
    return;
  }
}

export async function checkMoments({ app, store, queue }: Counted, move: Move): Promise<void> {
  const prepare = async () => {
    await queue.remove("only");
    await queue.add("n", {}, { jobId: "only" });
    return move(app.tasks);
  };
  const counts = async () => expect(await queue.getJobCountByTypes()).toBe(1);
  const list = async () => expect(idsOf(await queue.getJobs())).toEqual(["only"]);
  for (const check of [counts, list]) await changeBeforeEachRead(store, prepare, check);
}
