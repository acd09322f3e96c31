import { expect, test } from "vitest";
import type { Clock } from "../base/time/clock.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { StoreFullError } from "../store/store-errors.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { resolveBeatOptions } from "./beat-options.ts";
import { runCompactor } from "./compactor.ts";
import { handoverOf } from "./handover.ts";
import { runHeartbeat } from "./heartbeat.ts";
import { type Loops, runLeader } from "./leader.ts";

const KEPT_MS = 180_000;

function setup() {
  const time = createVirtualClock();
  const random = createSeededRandom(1);
  const storage = createMemoryStorage({ clock: time });
  const startedAt = time.monotonic();
  const compactions: { revision: number; at: number }[] = [];
  const compact = async (revision: number) => {
    compactions.push({ revision, at: time.monotonic() - startedAt });
  };
  const store = Object.assign(storage.open(), {
    upkeep: { compact, usage: async () => undefined },
  });
  /** Each leader's clocks are wrong by another number of days. */
  const lead = async (ms: number, loops: Loops = { runCompactor, runHeartbeat }) => {
    const offsetMs = Math.floor(random.next() * 100) * 86_400_000;
    const clock: Clock = {
      now: () => time.now() + offsetMs,
      monotonic: () => time.monotonic() + offsetMs,
      sleep: (ms, signal) => time.sleep(ms, signal),
      after: (ms, action) => time.after(ms, action),
      nextTurn: (action) => time.nextTurn(action),
    };
    const ending = new AbortController();
    const beat = { store, clock, random, leader: "me", options: resolveBeatOptions() };
    const leading = runLeader(beat, ending.signal, loops);
    await time.advance(ms);
    ending.abort();
    await leading;
  };
  const read = () => storage.get("beat/~")?.value ?? new Uint8Array();
  const write = (value: Uint8Array) =>
    storage.commit([{ guards: [], writes: [put("beat/~", value)] }]);
  return { store, compactions, lead, read, write };
}

test.each([114_000, 19_000, 2_000])("leaders of %i ms compact, and never early", async (ms) => {
  const { compactions, lead } = setup();
  for (let total = 0; total < 4 * KEPT_MS; total += ms) await lead(ms);
  // A compaction is repeated if its leader ends before the next heartbeat.
  const distinct = compactions.filter((each, n) => each.revision !== compactions[n - 1]?.revision);
  expect(distinct.length).toBeGreaterThanOrEqual(2);
  for (const [n, { at }] of distinct.entries()) {
    expect(at - (distinct[n - 1]?.at ?? 0)).toBeGreaterThanOrEqual(KEPT_MS);
  }
});

test("compaction goes on while writes fail", async () => {
  const { store, compactions, lead } = setup();
  await lead(175_000);
  store.commit = () => Promise.reject(new StoreFullError("The store is full.", "no"));
  await lead(15_000 + KEPT_MS);
  expect(compactions).toHaveLength(2);
});

test("a copied or damaged handover does not count", async () => {
  const source = setup();
  await source.lead(175_000);
  for (const value of [source.read(), Buffer.from("{")]) {
    const { compactions, lead, write } = setup();
    write(value);
    await lead(175_000);
    expect(compactions).toEqual([]);
    await lead(15_000);
    expect(compactions).toHaveLength(1);
  }
});

test("a wait counts half under later leaders", async () => {
  const { lead } = setup();
  const waited: number[] = [];
  const loops: Loops = {
    runHeartbeat,
    wait: async (beat) =>
      void waited.push((await handoverOf(beat)).stopwatchesOf("agents").measureMs("a")),
  };
  for (let term = 0; term < 3; term += 1) await lead(41_000, loops);
  expect(waited).toEqual([0, 20_000, 40_000]);
});
