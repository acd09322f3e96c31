import { expect, onTestFinished, test } from "vitest";
import { TroubledStore } from "../../../test/support/troubled-store.ts";
import { createWorld } from "../../../test/support/world.ts";
import { listen } from "../../base/events/events.ts";
import { encodeJson } from "../../base/values/json.ts";
import { systemRandom } from "../../base/values/random.ts";
import { del, put } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import type { PlainStore } from "../../store/views.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { sequenceFloor } from "../../task/keys/ready-keys.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { Producer } from "../producer.ts";
import { carryOutEntries } from "./carry-out.ts";

type CallAt = (index: number) => { id?: string; name?: string; options: object };

const COUNT = 40;
const debounce = { key: "k", wait: "1h" };
const CALLS = {
  debounce: (index) => ({ options: { debounce, priority: index % 7 } }),
  "debounce of the first input": () => ({
    options: { debounce: { ...debounce, payload: "first" } },
  }),
  throttle: () => ({ options: { throttle: { key: "k", per: "1h" } } }),
  unique: (index) => ({ options: { unique: "k", priority: index % 7 } }),
  replace: () => ({ options: { unique: { key: "k", replace: true } } }),
  "one id": () => ({ id: "same", options: {} }),
  "keys in turn": (index) => ({ options: { debounce: { ...debounce, key: `k${index % 3}` } } }),
} satisfies Record<string, CallAt>;

const keyAt = (index: number) => `request/1.${1_000 + index}.7#`;

/** Carries out requests from SQL, `together` at a time, and returns all that has come of them. */
async function outcomeOf(
  callAt: CallAt,
  together: number,
  prepare?: (store: TroubledStore, erase: () => void) => void,
) {
  await using world = createWorld();
  const { clock, storage } = world;
  for (let index = 0; index < COUNT; index += 1) {
    const call = { op: "enqueue", name: "index", id: `call-${index}`, ...callAt(index) };
    const record = { ...call, sql: { input: index }, at: clock.now(), mayCancel: true };
    storage.commit([{ guards: [], writes: [put(keyAt(index), encodeJson(record))] }]);
  }
  const { entries } = storage.range(REQUESTS_RANGE, {});
  const store = new TroubledStore(world.store) as TroubledStore & PlainStore;
  prepare?.(store, () => storage.commit([{ guards: [], writes: [del(keyAt(COUNT - 1))] }]));
  let sequence = 0;
  const nextSequence = () => sequenceFloor(clock.now()) + String(sequence++).padStart(16, "0");
  const runtime = { clock, random: systemRandom };
  const producer = new Producer(store, runtime, 1_000, nextSequence, {});
  const enqueue = producer.enqueueRequested.bind(producer);
  const deps = {
    ...runtime,
    store,
    stored: world.store,
    payloadBytesMax: 1_000,
    nextSequence,
    enqueue,
  };
  const events: string[] = [];
  onTestFinished(listen("etask:task:enqueued", ({ how }) => void events.push(how)));
  for (let from = 0; from < COUNT; from += together) {
    await carryOutEntries(deps, entries.slice(from, from + together), new AbortController().signal);
  }
  const stored = storage.range(prefixRange(""), {}).entries;
  const records = stored.map(({ key, value }) => `${key} ${Buffer.from(value)}`);
  // The first use of `replace` also declares a limit.
  const commits = store.commits.filter(([part]) => !part?.writes[0]?.key.startsWith("limit/"));
  return { records, events: [...events], commits: commits.length };
}

test.each(Object.entries(CALLS))(
  "requests: %s shares commits, with the same outcome",
  async (_, callAt) => {
    const alone = await outcomeOf(callAt, 1);
    expect(alone.events).toHaveLength(COUNT);
    expect(await outcomeOf(callAt, COUNT / 2)).toEqual({ ...alone, commits: 2 });
  },
);

test("requests: one that is refused keeps its position, and the others still share commits", async () => {
  const callAt: CallAt = (index) => ({
    id: "same",
    name: index === 9 ? "other" : "index",
    options: {},
  });
  const { records, commits } = await outcomeOf(callAt, COUNT);
  expect(records).toEqual((await outcomeOf(callAt, 1)).records);
  expect(records.join()).toContain("ID_TAKEN");
  // The task that has the id still waits.
  expect(records.filter((record) => record.startsWith(taskKey("same", "state")))).toEqual([]);
  expect(commits).toBeLessThan(8);
});

test("requests: one that is erased just before the shared commit has no effect", async () => {
  const alone = await outcomeOf(CALLS.debounce, 1, (_, erase) => erase());
  const shared = await outcomeOf(CALLS.debounce, COUNT, (store, erase) => {
    store.trouble = () => void erase();
  });
  expect(shared).toEqual({ ...alone, commits: 2 });
});

test.each(["before", "after"] as const)(
  "requests: a failure %s the shared commit loses and repeats none",
  async (at) => {
    const error = new StoreUnavailableError("The connection broke.", "unknown");
    const { records } = await outcomeOf(CALLS.replace, COUNT, (store) => {
      store.trouble = ([part]) => (part?.isMerged ? { at, error } : undefined);
    });
    expect(records).toEqual((await outcomeOf(CALLS.replace, 1)).records);
  },
);
