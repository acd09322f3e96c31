/**
 * Sagas: random workflows that fail, undo their steps, start over and talk to people. A program is
 * the input of its task.
 */
import type { Chance } from "../engine/chance.ts";
import type { Stage } from "../world/flows.ts";
import type { Input, Move } from "../world/handlers.ts";

/** What one try of a function or an undo does. "linger" outlasts the grace of a cancel. */
export type Try = "succeed" | "work" | "dawdle" | "linger" | "fail" | "fail for good";

/** The undo of a step, if it has one. */
interface Undoable {
  readonly undo?: readonly Try[];
  readonly undoIfUnsure?: boolean;
}

/** A step. Lists say what successive tries do, over all runs; later ones succeed. */
export type SagaPart =
  | ({ readonly kind: "function"; readonly tries: readonly Try[] } & Undoable)
  | ({ readonly kind: "task"; readonly moves: readonly Move[] } & Undoable)
  | { readonly kind: "map"; readonly count: number; readonly moves: readonly Move[] }
  /** So many functions that one commit cannot remove their records. */
  | { readonly kind: "crowd" }
  | { readonly kind: "sleep"; readonly ms: number }
  | { readonly kind: "callback"; readonly ms: number }
  /** Waits for a signal. With `answers`, it answers after a sleep of that many milliseconds. */
  | { readonly kind: "signal"; readonly ms: number; readonly answers?: number }
  | ({ readonly kind: "saga"; readonly program: Program } & Undoable);

/** Steps that are requested together. Only "strict" lets a failure end the workflow. */
export interface SagaStage {
  readonly waits: Stage["waits"] | "strict";
  readonly parts: readonly SagaPart[];
}

/** What a saga does. */
export interface Program {
  readonly stages: readonly SagaStage[];
  /** How often it returns `again`, each time with the next variant. */
  readonly laps?: number;
}

/** The input of a saga. `variant` decides its cost and the keys of its limits. */
export interface SagaInput extends Input, Program {
  readonly variant: number;
}

/** Few enough for a task to get an earlier input back. */
export const VARIANTS = 3;

/** The definitions of sagas, with the names of their limits. */
export const LIMITS: Readonly<Record<string, readonly string[]>> = {
  saga: [],
  "saga.metered": ["saga.running", "saga.budget"],
  "saga.exclusive": ["saga.exclusive"],
};

/** The names of those definitions. */
export const SAGAS: readonly string[] = Object.keys(LIMITS);

/** The key of a saga's declared limits. */
export function tenantOf({ variant }: Pick<SagaInput, "variant">): string {
  return `tenant${variant % 2}`;
}

/** What a saga or one of its tasks costs. */
export function costOf({ variant }: Pick<SagaInput, "variant">): number {
  return 1 + variant;
}

const WAITS: readonly SagaStage["waits"][] = [
  ...(["strict", "strict", "strict", "strict", "first", "first"] as const),
  ...(["all", "together", "race", "branches"] as const),
];
const TRIES: readonly Try[] = ["succeed", "succeed", "work", "dawdle", "fail", "fail for good"];
const UNDOS: readonly Try[] = ["succeed", "succeed", "work", "dawdle", "linger", "fail for good"];
const MOVES: readonly Move[] = [
  ...(["succeed", "succeed", "work", "work", "dawdle", "dawdle"] as const),
  ...(["ignore the signal", "fail", "fail for good", "snooze"] as const),
];
const FAILS_ONCE: SagaPart = { kind: "task", moves: ["fail late", "fail for good"] };
/** A step that is slow enough to be interrupted, and must then be undone. */
const PAYMENT: SagaPart = { kind: "function", tries: ["dawdle"], undo: [], undoIfUnsure: true };
const DEPTH_MAX = 2;

/** Creates a random program. */
export function planProgram(chance: Chance, depth = 0): Program {
  const stages: SagaStage[] = Array.from({ length: 1 + chance.below(depth === 0 ? 3 : 2) }, () => ({
    waits: chance.pick(WAITS),
    parts: Array.from({ length: 1 + chance.below(3 - depth) }, () => planPart(chance, depth)),
  }));
  if (depth === 0 && chance.happens(0.03))
    return { stages: [strict({ kind: "crowd" }), ...stages] };
  if (depth === 0 && chance.happens(0.3)) stages[0] = planSlowToStop(chance);
  if (depth === 0 && chance.happens(0.2)) stages.unshift(strict(PAYMENT));
  if (depth === 0 && chance.happens(0.3)) stages.push(strict(FAILS_ONCE));
  return chance.happens(depth === 0 ? 0.3 : 0.1)
    ? { stages, laps: 1 + chance.below(2) }
    : { stages };
}

/** A stage that can be left while a workflow below it runs, which has something to undo. */
function planSlowToStop(chance: Chance): SagaStage {
  const booked = strict({ kind: "function", tries: [], undo: [chance.pick(UNDOS)] });
  const inner = { stages: [booked, strict({ kind: "map", count: 3, moves: ["dawdle"] })] };
  const program = chance.happens(0.5)
    ? inner
    : { stages: [strict({ kind: "saga", program: inner })] };
  const beside: SagaPart = chance.pick<SagaPart>([FAILS_ONCE, { kind: "signal", ms: 1_000 }]);
  return { waits: chance.pick(["strict", "first"]), parts: [{ kind: "saga", program }, beside] };
}

/** Steps that are requested together, and whose failure ends the workflow. */
export function strict(...parts: readonly SagaPart[]): SagaStage {
  return { waits: "strict", parts };
}

function planPart(chance: Chance, depth: number): SagaPart {
  const undo: Undoable = chance.happens(0.5)
    ? { undo: [chance.pick(UNDOS)], undoIfUnsure: chance.happens(0.5) }
    : {};
  const call = (): SagaPart => ({ kind: "function", tries: [chance.pick(TRIES)], ...undo });
  const nested = (): SagaPart =>
    depth < DEPTH_MAX ? { kind: "saga", program: planProgram(chance, depth + 1), ...undo } : call();
  const signal = (): SagaPart => {
    const answers = chance.happens(0.6) ? { answers: chance.pick([0, 1_500]) } : {};
    return { kind: "signal", ms: 500 + chance.below(4_000), ...answers };
  };
  return chance.pick<() => SagaPart>([
    call,
    call,
    () => ({ kind: "task", moves: [chance.pick(MOVES)], ...undo }),
    () => ({ kind: "map", count: 2 + chance.below(4), moves: [chance.pick(MOVES)] }),
    nested,
    depth === 0 ? nested : call,
    depth === 0 ? signal : call,
    depth === 0 ? signal : () => ({ kind: "sleep", ms: chance.below(3_000) }),
    () => ({ kind: "callback", ms: 500 + chance.below(4_000) }),
  ])();
}
