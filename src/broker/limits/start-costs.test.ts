import { expect, test } from "vitest";
import { systemRandom } from "../../base/values/random.ts";
import { openMemoryStore } from "../../store/memory/index.ts";
import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { createResolvingStore } from "../../store/resolving-store.ts";
import type { Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import type { Counts } from "../../task/records/records.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { BudgetCache } from "./budget-cache.ts";
import { readBudgets } from "./budget-view.ts";
import { BudgetWriter } from "./budget-writer.ts";
import { StartCosts } from "./start-costs.ts";

const LIMIT = { name: "llm", kind: "starts", count: 10_000, perMs: 60_000 } as const;

function open() {
  const clock = createVirtualClock();
  const runtime = { clock, random: systemRandom };
  const store = openMemoryStore();
  const giveUp = new AbortController().signal;
  /** Returns how one process starts a task; `undefined` if it does not fit. */
  const processOn = (own: Store = store) => {
    const writer = new BudgetWriter({ store: own, runtime, giveUp }, new BudgetCache(() => LIMIT));
    return async (cost: number, counts: Partial<Counts> = {}) => {
      const limits = [{ ...LIMIT, cost }];
      const costs = new StartCosts(writer, { id: "a", name: "ask", limits, ...counts }, limits);
      return (await costs.charge({ id: "a", line: "", rank: "" }, 0)) ? costs : undefined;
    };
  };
  const used = async () => (await readBudgets(store, "llm", undefined, clock.now())).used;
  return { clock, runtime, store, processOn, used };
}

test("start costs: a batch is one write, and a process with an old view cannot overdraw", async () => {
  const { store, processOn, used } = open();
  const start = processOn();
  await Promise.all(Array.from({ length: 60 }, () => start(100)));
  expect((await store.get("permit/$/llm/"))?.version).toBe(1);
  expect(await processOn()(4_001)).toBeUndefined();
  expect(await used()).toBe(6_000);
});

test("start costs: the record stays small, however many tasks start", async () => {
  const { clock, store, processOn } = open();
  const start = processOn();
  for (let task = 0; task < 600; task += 1) {
    await start(10);
    await clock.advance(200);
  }
  expect((await store.get("permit/$/llm/"))?.value.byteLength).toBeLessThan(4_000);
});

test("start costs: a refund whose answer is lost is not made twice", async () => {
  const { clock, runtime, store, processOn, used } = open();
  let commits = 0;
  const losing = Object.assign(new PassingStore(store), {
    async commit(parts: readonly Part[]) {
      const results = await store.commit(parts);
      commits += 1;
      if (commits !== 2) return results;
      await processOn()(500);
      throw new StoreUnavailableError("The answer was lost.", "unknown");
    },
  });
  const costs = await processOn(createResolvingStore(losing, runtime))(300);
  const closed = costs?.close();
  await clock.advance(5_000);
  await closed;
  expect(await used()).toBe(500);
});

test("start costs: the steps of an earlier run do not make a start after a crash free", async () => {
  const start = open().processOn();
  const afterCrash = async (before: Partial<Counts>) => {
    const { paid = {} } = (await start(5, before)) ?? {};
    return limitsToPass({ limits: [{ ...LIMIT, cost: 5 }] }, { steps: 1, paid })[0]?.cost;
  };
  expect([await afterCrash({}), await afterCrash({ steps: 1 })]).toEqual([0, 5]);
});
