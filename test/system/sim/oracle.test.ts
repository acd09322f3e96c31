import assert from "node:assert/strict";
import { test } from "vitest";
import { Recorder } from "../../../chaos/recorder.ts";
import { Oracle } from "../../../sim/oracle/oracle.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import { createApp } from "../../../src/app/app.ts";
import { openStore } from "../../../src/store/open-store.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { PartResult, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";

const COUNT = 200;

/** Begins the first task of a `ctx.map` behind later ones, as etcd may when an answer is lost. */
class DisorderlyStore extends PassingStore {
  readonly #laterBegan = Promise.withResolvers<void>();

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    const begins = (location: string) => keys.some((key) => key.endsWith(`/rows.${location}#spec`));
    if (begins("00000")) await this.#laterBegan.promise;
    const results = await super.commit(parts);
    if (begins("00199")) this.#laterBegan.resolve(undefined);
    return results;
  }
}

/** Judges a workflow whose rows say that `asked` each of them was given by the same query. */
async function findingsFor(asked: (location: number) => number): Promise<readonly string[]> {
  const store: Store = new DisorderlyStore(await openStore("memory:"));
  const rows = Array.from({ length: COUNT }, (_, at) => ({ row: [asked(at), at, COUNT] }));
  const work = defineTask({ name: "work", run: (_: unknown) => undefined });
  const all = defineTask({
    name: "all",
    async run(_: { n: number }, ctx) {
      // A process's first commit for a lane of the index is never overtaken, so it is made here.
      await ctx.map(work, Array(COUNT).fill({}), { as: "first" });
      await ctx.map(work, rows, { as: "rows" });
    },
  });
  await using app = await createApp({ store, tasks: [work, all] });
  const recorder = new Recorder(app.store);
  await app.createWorker({ concurrency: 20 }).start();
  await (await all.delay({ n: 0 })).result();
  await recorder.caughtUp(5_000);
  await recorder.stop();
  const oracle = new Oracle(new Ledger());
  for (const batch of recorder.history) oracle.step(batch, 0, 1e9);
  return oracle.findings.filter(({ invariant }) => invariant === "W13").map(({ what }) => what);
}

test("tasks of a query may begin in any order", async () => {
  assert.deepEqual(await findingsFor(() => 1), []);
});

test("a finding about the rows of a query names the first that is wrong", async () => {
  const [what] = await findingsFor((location) => (location < 150 ? 1 : 2));
  assert.equal(what, "input 150 is row 150 of the query at 2, and the first is of that at 1");
});
