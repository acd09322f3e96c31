/** The parts of a backlog. Each puts one promise under strain. */
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import type { Chance } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import { enqueue } from "../sagas/define-sagas.ts";
import { strict } from "../sagas/program.ts";
import type { Act } from "./acts.ts";
import type { FlowInput, Stage } from "./flows.ts";
import type { Input, Move } from "./handlers.ts";

/** The name of the limit whose keys take turns. */
export const KEYED_LIMIT = "backlog.keyed";

const USUAL = { queue: "a", retention: 20_000 } as const;
const OVERLAPS = ["skip", "bufferOne", "bufferAll", "cancelOther", "allow"] as const;
const ROUGH_MOVES: readonly Move[] = ["fail", "fail", "fail", "snooze", "retry later", "work"];

/** Acts of one kind, each with its delay. `input` makes a new input with these moves. */
export type Scene = (chance: Chance, input: (...moves: Move[]) => Input) => [number, Act][];

function many(name: string, count: number, input: () => Input, options: DelayOptions): Act {
  const inputs = Array.from({ length: count }, input);
  return { kind: "enqueue many", name, inputs, options: { ...USUAL, ...options } };
}

function one(name: string, input: Input, options: DelayOptions): Act {
  return { kind: "enqueue", name, input, options: { ...USUAL, ...options }, wait: true };
}

const plainFlood: Scene = (chance, input) => {
  const at = new Date(EPOCH_MS + chance.below(12_000)).toISOString();
  const options = chance.pick<DelayOptions>([
    {},
    {},
    { in: chance.below(5_000) },
    { at },
    { expiresIn: 1_000 + chance.below(5_000) },
    { atMostOnce: true },
  ]);
  const priority = chance.pick([5, 5, 5, 2, 6]);
  const count = 8 + chance.below(12);
  return [[0, many("patient", count, () => input("work"), { ...options, priority })]];
};

const limitedFlood: Scene = (chance, input) => {
  const limit = chance.pick([
    { across: "backlog.wide", running: 50 },
    { across: "backlog.narrow", running: 1 },
    { across: "backlog.open", unfinished: 2 },
    { across: "backlog.roomy", starts: "100/1m" },
    { across: "backlog.slow", starts: "2/1s" },
  ] as const);
  return [[0, many("plain", 6 + chance.below(8), () => input("work"), { limit })]];
};

const keyedFloods: Scene = (chance, input) => {
  const number = chance.pick([{ ready: 1 }, { ready: 2 }, { running: 5 }, { running: 1 }]);
  return ["x", "y", "z"].map((key) => {
    const limit = { across: KEYED_LIMIT, key, ...number };
    const count = key === "x" ? 12 : 2 + chance.below(5);
    return [chance.below(1_500), many("plain", count, () => input("work"), { limit })];
  });
};

const batches: Scene = (chance, input) => [
  [0, many("batched", 9, () => input(chance.pick(["work", "work", "fail"])), {})],
];

/** Tasks that use up their attempts, ahead of the others so that their pauses show. */
const retries: Scene = (chance, input) => {
  const rough = () => input(...Array.from({ length: 4 }, () => chance.pick(ROUGH_MOVES)));
  const backoff = chance.pick(["constant", "linear", "exponential"] as const);
  const retry = { attempts: 2 + chance.below(3), delay: 600, backoff, jitter: "none" } as const;
  const options = chance.pick<DelayOptions>([{}, { retry }, { retry }, { atMostOnce: true }]);
  return [[0, many("patient", 4, rough, { priority: 8, ...options })]];
};

/** Calls with one key, some at the same moment or in one list. */
const claims: Scene = (chance, input) => {
  const key = "backlog";
  const claim = chance.pick<DelayOptions>([
    { unique: key },
    { throttle: { key, per: 1_500 } },
    { debounce: { key, wait: 800, maxWait: 2_500 } },
  ]);
  const options = { priority: 8, ...claim };
  const next = () => input(chance.pick(["work", "fail", "fail for good"]));
  return Array.from({ length: 9 }, () => [
    500 * chance.below(9),
    chance.happens(0.2) ? many("patient", 2, next, options) : one("patient", next(), options),
  ]);
};

/** A workflow that gets signals between its steps. */
const listener: Scene = (chance, input) => {
  const round: Stage[] = [
    { waits: "all", parts: [{ kind: "signal", ms: 1_500 }] },
    {
      waits: "all",
      parts: [
        { kind: "function", moves: ["work"] },
        { kind: "sleep", ms: 400 },
      ],
    },
  ];
  const flow: FlowInput = { ...input(), stages: [...round, ...round, ...round, ...round] };
  const id = "listener";
  const signals = [1, 2, 3, 4].map((value): [number, Act] => {
    const options = chance.happens(0.4) ? { id: "repeated" } : {};
    return [100 + chance.below(4_500), { kind: "signal", id, value, options }];
  });
  return [[0, one("flow", flow, { id, priority: 7 })], ...signals];
};

const cron: Scene = (chance, input) => {
  const { n, moves } = input(chance.pick(["work", "dawdle", "fail"]));
  const retry = { attempts: 2, backoff: "constant", delay: 3_000 } as const;
  const options = { cron: "*/2 * * * * *", overlap: chance.pick(OVERLAPS), priority: 7, retry };
  const name = "cron";
  const pausedAt = chance.between(4_000, 8_000);
  return [
    [0, { kind: "schedule", name, n, moves, options }],
    [pausedAt, { kind: "pause schedule", name }],
    [pausedAt + chance.between(500, 3_000), { kind: "resume schedule", name }],
  ];
};

/** Quick tasks of several keys, for whose shared limit the workers compete. */
const contest: Scene = (chance, input) => {
  const shared = { across: "backlog.shared", starts: chance.pick(["1/500ms", "2/1s"] as const) };
  const isSharedFirst = chance.happens(0.5);
  return ["p", "q", "r", "s"].map((key) => {
    const own = { across: "backlog.rival", key, running: 3 };
    const limit = isSharedFirst ? [shared, own] : [own, shared];
    return [0, many("plain", 4, () => input(), { limit, priority: 9 })];
  });
};

/** Work that lasts for some seconds, and must survive the loss of its worker in its own way. */
const longWork: Scene = (chance, input) => {
  const urgent = { priority: 9 };
  const parts = [
    { kind: "sleep", ms: 12_000 },
    { kind: "function", moves: ["dawdle"] },
  ] as const;
  const flow: FlowInput = { ...input(), stages: [{ waits: "all", parts }] };
  const stages = [
    strict({ kind: "function", tries: [], undo: ["dawdle"] }),
    strict({ kind: "function", tries: [], undo: [] }),
    strict({ kind: "function", tries: ["fail for good"] }),
  ];
  const operations = [enqueue({ stages }, { ...USUAL, ...urgent })];
  const limit = { across: "backlog.long", ...chance.pick([{ running: 1 }, { unfinished: 1 }]) };
  const acts: Act[] = [
    one("patient", input("dawdle"), { ...urgent, atMostOnce: true }),
    one("patient", input("dawdle", "fail", "fail"), { ...urgent, unique: "long" }),
    many("plain", 2, () => input("dawdle"), { ...urgent, limit }),
    one("flow", flow, urgent),
    { kind: "operate", id: "undone", operations },
  ];
  return acts.filter(() => chance.happens(0.6)).map((act) => [chance.below(100), act]);
};

/** Every backlog has these. */
export const FLOODS: readonly Scene[] = [plainFlood, plainFlood, limitedFlood, keyedFloods];

/** A backlog has some of these. */
export const EXTRAS: readonly Scene[] = [
  limitedFlood,
  batches,
  retries,
  claims,
  listener,
  cron,
  contest,
];

/** A fault hits the workers during this one. */
export const VICTIM: Scene = longWork;
