import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createMemoryStorage, type MemoryStorage } from "../../store/memory/index.ts";
import { keyAbsent, type Part } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { parseReadyKey, readyRange } from "../../task/keys/ready-keys.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import type { RunningState } from "../../task/records/state-record.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { enqueuePart } from "../enqueue/enqueue.ts";
import { withOwnExpiry } from "./expiry.ts";
import { finishPart } from "./finish.ts";
import { movePart } from "./move.ts";
import { takeBatch } from "./take.ts";

const retention = { succeededMs: 60_000, failedMs: 90_000 };

const specs: fc.Arbitrary<SpecRecord> = fc
  .record({
    id: fc.constantFrom("a", "n7/disk-1"),
    name: fc.constant("format"),
    queue: fc.constantFrom("default", "disk"),
    priority: fc.nat(9),
    input: fc.oneof(fc.integer(), fc.constant("x".repeat(5_000))),
    unique: fc.option(fc.constant("sdb"), { nil: undefined }),
    when: fc.option(fc.constant("idle" as const), { nil: undefined }),
  })
  .map(({ unique, when, ...spec }) => ({
    ...spec,
    createdAt: 1,
    sequence: "0".repeat(26),
    ...(unique && { unique }),
    ...(when && { when }),
  }));

function storageWith(...parts: readonly Part[]): MemoryStorage {
  const storage = createMemoryStorage({ clock: createVirtualClock() });
  for (const part of parts) storage.commit([part]);
  return storage;
}

/** All that is there, but for the lists of what workers have taken. */
function held(storage: MemoryStorage): Record<string, string> {
  const { entries } = storage.range(prefixRange(""), {});
  const own = entries.filter(({ key }) => !key.startsWith("hand/"));
  return Object.fromEntries(own.map(({ key, value }) => [key, Buffer.from(value).toString()]));
}

/** The task in a store of its own, taken as a worker does it. */
function taken(spec: SpecRecord): { readonly storage: MemoryStorage; readonly attempt: Attempt } {
  const storage = storageWith(enqueuePart(spec, encodeRecord(spec)));
  const entries = storage.range(readyRange(), {}).entries.map((entry) => ({
    ...entry,
    record: decodeReady(entry.value),
    position: parseReadyKey(entry.key) as NonNullable<ReturnType<typeof parseReadyKey>>,
    bytes: entry.value.byteLength,
  }));
  const taker = { worker: "w", alive: keyAbsent("none"), settingsRevision: () => 0 };
  const { parts, attempts } = takeBatch(taker, 1, entries, 5);
  const [attempt] = attempts(storage.commit(parts));
  if (!attempt) throw new Error("It was not taken.");
  return { storage, attempt };
}

test("move: a take leaves what a move to running would", async () => {
  await fc.assert(
    fc.property(specs, (spec) => {
      const { storage, attempt } = taken(spec);
      const enqueue = enqueuePart(spec, encodeRecord(spec));
      const part = movePart(spec, currentState(spec, undefined), attempt.state, { guards: [] });
      expect(held(storage)).toEqual(held(storageWith(enqueue, part)));
    }),
  );
});

test("move: an attempt that succeeded leaves what a move to its end would", async () => {
  await fc.assert(
    fc.property(specs, fc.nat(3), fc.boolean(), (spec, earlier, logged) => {
      const { storage, attempt } = taken(spec);
      const state: RunningState = {
        ...attempt.state,
        attempt: earlier + 1,
        ...(logged && { logged: 1 }),
      };
      const facts = { at: 9, nextSequence: () => "", retention, spec, also: [] };
      const outcome = { kind: "succeeded", result: { disks: 2 } } as const;
      const ending = withOwnExpiry(finishPart({ ...attempt, state }, outcome, facts));
      const before = held(storage);
      storage.commit([ending]);
      const final = toEnded(state, "succeeded", 9, retention.succeededMs, {
        result: { disks: 2 },
      });
      const other = taken(spec).storage;
      expect(held(other)).toEqual(before);
      other.commit([movePart(spec, state, final, { guards: [] })]);
      expect(held(storage)).toEqual(held(other));
    }),
  );
});
