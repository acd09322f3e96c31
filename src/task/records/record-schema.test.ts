import * as fc from "fast-check";
import { expect, test } from "vitest";
import { extent } from "../../../test/support/extent.ts";
import { RecordMalformedError } from "../../base/errors.ts";
import { decodeOver } from "../steps/over.ts";
import { decodeStep } from "../steps/step-record.ts";
import * as task from "./decode.ts";
import { decodeLimit, decodePermit } from "./limit-record.ts";
import * as member from "./process-records.ts";
import { decodeQueue } from "./queue-record.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "./record-schema.ts";
import { encodeRecord } from "./records.ts";
import { decodeStatistics } from "./statistics.ts";

const PAUSE = { at: "number", until: "number?", by: "text?" } as const;
type Pause = RecordOf<typeof PAUSE>;

test("record members: the type and the check of a record follow from its table", () => {
  const decodePause: Decoder<Pause> = decoder(COMMON, PAUSE);
  const pause: Pause = { at: 5, by: "anna" };
  expect(decodePause(encodeRecord({ ...pause, colour: "red" }))).toMatchObject(pause);
  // @ts-expect-error: a pause has a time.
  const timeless: Pause = { by: "anna" };
  expect(() => decodePause(encodeRecord(timeless))).toThrow('no valid "at"');
  // @ts-expect-error: whose name is a text.
  const nameless: Pause = { at: 5, by: 7 };
  expect(() => decodePause(encodeRecord(nameless))).toThrow('no valid "by"');
});

test("record members: a member is not what every object has of that name", () => {
  const decode = decoder(COMMON, { at: "number" });
  const record = { at: 5, constructor: 1, toString: false, valueOf: null };
  expect(decode(encodeRecord(record))).toMatchObject({ at: 5 });
});

const error = { name: "Error", message: "no" };
const spec = { id: "a", name: "t", queue: "q", priority: 5, createdAt: 1 };
const sequence = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
const limits = [{ name: "l", key: "k", kind: "running", count: 3 }];
const parent = { id: "p", generation: 1 };
const room = { why: [], cpu: 0, memoryFree: 1, diskWait: 0, eventLoopDelayMs: 1, at: 1 };
const counts = { attempt: 1, lost: 1, accused: 1, spent: 1, snoozed: 1, stopped: 1, generation: 2 };
const retry = { attempts: 3, delayMs: 1, maxMs: 2 };
const retention = { succeededMs: 1, failedMs: 2 };
const times = { sumMs: 1, counts: [1] };

/** Records of every sort with all the fields that are checked, and only these. */
const whole: readonly (readonly [what: string, Decoder<object>, object])[] = [
  [
    "spec",
    task.decodeSpec,
    {
      ...spec,
      sequence,
      headers: { a: "b" },
      totalMs: 4,
      when: "idle",
      retry,
      retention,
      timeout: { softMs: 1 },
      limits,
      dueAt: 1,
      expiresAt: 2,
      deadlineAt: 3,
      parent,
      schedule: { tick: 1 },
      unique: "u",
      throttle: { key: "a", until: 3 },
      debounce: { key: "b", latestAt: 4 },
    },
  ],
  [
    "ready entry",
    task.decodeReady,
    { id: "a", name: "t", ...counts, expiresAt: 4, parent, limits },
  ],
  ["due entry", task.decodeDue, { id: "a", name: "t" }],
  [
    "state",
    task.decodeState,
    {
      state: "running",
      worker: "w",
      hand: 1,
      takenAt: 1,
      at: 1,
      ...counts,
      trace: "00",
      permits: ["permit/l/k#1"],
      kept: [],
      error,
      cancel: { at: 1 },
      queue: "q",
      priority: 3,
      sequence,
      dueAt: 1,
      expireAt: 1,
      asleep: { on: ["b"], task: spec, next: [] },
    },
  ],
  ["cancellation", task.decodeCancel, { at: 1, graceMs: 1, by: "anna", reason: "old" }],
  [
    "attempt",
    task.decodeAttempt,
    { attempt: 1, worker: "w", startedAt: 1, endedAt: 2, outcome: "failed", error },
  ],
  ["progress", task.decodeProgress, { percent: 1, attempt: 1, at: 1 }],
  ["log", task.decodeLog, { chunk: 0, first: 0, lines: [[1, 1, "a"]] }],
  ["call", task.decodeCall, { labels: { zone: "b" } }],
  [
    "expire entry",
    task.decodeExpire,
    { queue: "q", bytes: 1, attempts: 1, failedAt: 1, ids: ["a", "b"] },
  ],
  ["claim", task.decodeClaim, { id: "a", until: 1 }],
  ["dead letter", task.decodeFailed, { name: "t", reason: "error", attempt: 1, error }],
  ["hand", task.decodeInFlight, { queues: { q: ["a"] } }],
  ["meta record", task.decodeMeta, { schema: 1 }],
  [
    "worker",
    member.decodeWorker,
    {
      host: "h",
      pid: 1,
      queues: ["q"],
      kinds: ["k"],
      concurrency: 3,
      hanging: 1,
      room,
      startedAt: 1,
      version: "1",
      scale: { min: 1, max: 2 },
    },
  ],
  [
    "agent",
    member.decodeAgent,
    {
      incarnation: "i",
      address: "a",
      labels: {},
      methods: ["m"],
      protocol: 1,
      version: "1",
      host: "h",
      pid: 1,
      startedAt: 1,
      ttlMs: 1,
      free: 1,
      room,
    },
  ],
  ["absence", member.decodeAway, { since: 1, host: "h" }],
  ["restart", member.decodeRestart, { method: "m", edition: "e", by: 1 }],
  ["limit", decodeLimit, { kind: "running", count: 3 }],
  ["permit", decodePermit, { id: "a", worker: "w", hand: 1, at: 1, perMs: 1 }],
  ["end of a tree", decodeOver, { at: 1 }],
  [
    "queue",
    decodeQueue,
    { paused: { at: 1 }, retry, timeout: {}, retention, order: "strict", concurrency: 3, keep: {} },
  ],
  [
    "step",
    decodeStep,
    {
      kind: "task",
      at: 1,
      since: 1,
      fence: 1,
      late: 0,
      after: 1,
      done: 1,
      error,
      tries: 1,
      generation: 2,
      until: 1,
      total: 1,
      chunk: 1,
      begun: 1,
      all: 1,
      inputs: 1,
      failed: 1,
    },
  ],
  [
    "line of statistics",
    (bytes) => {
      const line = JSON.parse(bytes.toString());
      return decodeStatistics(encodeRecord({ kinds: [{ ended: {}, ...line }] }));
    },
    { queue: "q", name: "t", ran: times, waited: times },
  ],
];

test.each(whole)(
  "record members: a %s with any member of another kind is refused",
  async (...each) => {
    const [, decode, record] = each;
    expect(decode(encodeRecord(record))).toBeTypeOf("object");
    const members = fc.constantFrom(...Object.entries(record));
    await fc.assert(
      fc.property(members, fc.jsonValue(), ([member, right], other) => {
        fc.pre(other === null || typeof other !== typeof right);
        const bytes = Buffer.from(JSON.stringify({ v: 1, ...record, [member]: other }));
        expect(() => decode(bytes)).toThrow(RecordMalformedError);
      }),
      { seed: 37, numRuns: extent(40, 200) },
    );
  },
);
