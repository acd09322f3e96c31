/** Sagas and operations for plans that are written by hand. Their task has the id `g`. */
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import type { PlanOptions } from "../world/define-plan.ts";
import type { Operation, OperatorAct } from "./operations.ts";
import type { Program, SagaInput } from "./program.ts";

/** Options of {@link enqueue} and {@link start}. */
export interface SagaOptions extends DelayOptions {
  /** One of `SAGAS`. Default: the one without limits. */
  readonly name?: string;
  readonly variant?: number;
}

/** A cancel without a grace period. */
export const CANCEL: Operation = { kind: "cancel", graceMs: 0 };

/** Operations without a pause, from that time on. */
export function at(
  time: number,
  ...operations: OperatorAct["operations"]
): PlanOptions["steps"][number] {
  return { at: time, act: { kind: "operate", id: "g", operations } };
}

/** The input of a saga. */
export function inputOf(program: Program, variant = 0): SagaInput {
  return { n: 1, moves: [], ...program, variant };
}

/** Enqueues a saga in queue `a`, with a retention beyond the end of the plan. */
export function enqueue(program: Program, how: SagaOptions = {}): Operation {
  return { kind: "enqueue", ...orderOf(program, how) };
}

/** The same by `signalOrStart`, with `note` as the id of the signal. */
export function start(program: Program, note: string, how: SagaOptions = {}): Operation {
  const order = orderOf(program, how);
  return { kind: "signal or start", note, ...order, input: { ...order.input, n: 0 } };
}

function orderOf(program: Program, { name = "saga", variant, ...options }: SagaOptions) {
  const input = inputOf(program, variant);
  return { name, input, options: { queue: "a", retention: "1h", ...options } as DelayOptions };
}
