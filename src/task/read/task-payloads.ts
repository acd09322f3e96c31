/**
 * Validates and copies a task's input, result or answer to a signal (its *payloads*) before they
 * are stored.
 *
 * `bytesMax` is the size limit, `of` names the value's owner in error messages, and `bounded` says
 * that the value is one of those with a fixed limit. For values that a handler returns,
 * `checkGetters` also warns of getters that the copy loses.
 */

import { checkGetters } from "../../base/events/lost-getters.ts";
import {
  type BytesMax,
  copyResult,
  enlarged,
  type InstanceCheck,
  outputOf,
  payloadOf,
} from "../../base/values/payload.ts";
import { noteRefusedResult } from "../failure.ts";
import { LostGetterCollector, type LostGetterList } from "../records/lost-getters.ts";
import type { SpecRecord } from "../records/records.ts";

/** The payloads that stay limited to 1 MiB even if `payloadBytesMax` is higher. */
export type Bounded = "signals" | "callbacks" | "chunks" | "agents";

/** The size limit of a task's result and next input, which `largeResult` raises. */
export function bytesMaxOf({ parent }: Pick<SpecRecord, "parent">, bytesMax: BytesMax): BytesMax {
  return parent?.large ? enlarged(bytesMax) : bytesMax;
}

/**
 * A copy of the result of a handler of the type `task`. `of` names it in messages.
 *
 * @throws NotJsonError (`NOT_JSON`) or PayloadTooLargeError (`PAYLOAD_TOO_LARGE`).
 */
export function resultOf(
  task: string,
  result: unknown,
  bytesMax: BytesMax,
  of: string = task,
  bounded?: Bounded,
): unknown {
  return copyResult(result, { what: "result", of, task, bytesMax, bounded }, checkGetters);
}

/** The copy of a step's result, and the getters that it has lost. */
export interface StepResult {
  readonly result: unknown;
  readonly getters?: LostGetterList;
}

/**
 * Like {@link resultOf}, for the result of a `ctx.step` or `ctx.run`. It notes what the copy loses,
 * so that the workflow can be stopped if it reads that; see `worker/steps/engine/step-results.ts`.
 */
export function stepResultOf(
  task: string,
  returned: unknown,
  bytesMax: BytesMax,
  of: string = task,
): StepResult {
  let lost: LostGetterCollector | undefined;
  const check: InstanceCheck = (instance, rules, at) => {
    lost ??= new LostGetterCollector();
    lost.add(instance, at);
    // The handler may pass the result on, where nothing stops a reader.
    checkGetters(instance, rules);
  };
  try {
    const result = copyResult(returned, { what: "result", of, task, bytesMax }, check);
    const getters = lost?.list;
    return getters ? { result, getters } : { result };
  } catch (error) {
    noteRefusedResult(error, returned);
    throw error;
  }
}

/** Like {@link resultOf}, for a result that no handler returned. It is checked like an input. */
export function givenResultOf(
  of: string,
  result: unknown,
  bytesMax: BytesMax,
  bounded?: Bounded,
): unknown {
  return payloadOf(result, { what: "result", of, bytesMax, bounded });
}

/** A copy of the answer to a signal. Throws like {@link resultOf}. */
export function answerOf(
  task: string,
  signal: string,
  answer: unknown,
  bytesMax: BytesMax,
): unknown {
  const of = `signal ${signal}`;
  return outputOf(answer, { what: "answer", of, task, bytesMax, bounded: "signals" }, checkGetters);
}

/** A copy of an input; `of` and `at` name it in errors. */
export function inputOf(
  input: unknown,
  bytesMax: BytesMax,
  of?: string,
  at = "",
  bounded?: Bounded,
): unknown {
  return payloadOf(input, { what: "input", at, of, bytesMax, bounded });
}
