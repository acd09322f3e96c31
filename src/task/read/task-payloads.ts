/**
 * Validates and copies a task's input, result or answer to a signal (its *payloads*) before they
 * are stored.
 *
 * `bytesMax` is the size limit, `of` names the value's owner in error messages, and `bounded` says
 * that the value is one of those with a fixed limit. `checkGetters` warns of getters that a copy
 * loses, where reading them cannot be refused.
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
import { admitsInCall } from "../in-handler.ts";
import { LostGetterCollector, type LostGetterList } from "../records/lost-getters.ts";
import type { SpecRecord } from "../records/records.ts";

/** The payloads that stay limited to 1 MiB even if `payloadBytesMax` is higher. */
export type Bounded = "signals" | "callbacks" | "chunks" | "agents";

/** The size limit of a task's result and next input, which `largeResult` raises. */
export function bytesMaxOf({ parent }: Pick<SpecRecord, "parent">, bytesMax: BytesMax): BytesMax {
  return parent?.large ? enlarged(bytesMax) : bytesMax;
}

/** The copy of a result, and the getters that it has lost. Whoever reads one is stopped. */
export interface CopiedResult {
  readonly result: unknown;
  readonly getters?: LostGetterList;
}

/** A task that returns a result. It `isStep` if a workflow has started it. */
export interface ResultSource {
  readonly name: string;
  readonly isStep: boolean;
}

/** The task of a spec as the source of a result. */
export function resultSourceOf({ name, parent }: SpecRecord): ResultSource {
  return { name, isStep: parent !== undefined };
}

/**
 * A copy of the result of a task's handler. `of` names it in messages.
 *
 * @throws NotJsonError (`NOT_JSON`) or PayloadTooLargeError (`PAYLOAD_TOO_LARGE`).
 */
export function resultOf(
  { name: task, isStep }: ResultSource,
  returned: unknown,
  bytesMax: BytesMax,
  of: string = task,
  bounded?: Bounded,
): CopiedResult {
  let lost: LostGetterCollector | undefined;
  const check: InstanceCheck = (instance, rules, at) => {
    lost ??= new LostGetterCollector();
    lost.add(instance, at);
    // A workflow may pass the result on as an input, where nothing stops a reader.
    if (isStep) checkGetters(instance, rules);
  };
  const result = copyResult(returned, { what: "result", of, task, bytesMax, bounded }, check);
  const getters = lost?.list;
  return getters ? { result, getters } : { result };
}

/**
 * Like {@link resultOf}, for the result of a `ctx.step` or `ctx.run`. It also notes a refusal, so
 * that the workflow is stopped only if it reads the result (`worker/steps/engine/step-results.ts`).
 */
export function stepResultOf(
  name: string,
  returned: unknown,
  bytesMax: BytesMax,
  of: string = name,
): CopiedResult {
  try {
    return resultOf({ name, isStep: true }, returned, bytesMax, of);
  } catch (error) {
    noteRefusedResult(error, returned);
    throw error;
  }
}

/** Like {@link resultOf}, for a result that no handler returned. It is checked like an input. */
export function givenResultOf(of: string, result: unknown, bytesMax: BytesMax): unknown {
  return payloadOf(result, { what: "result", of, bytesMax, admits: admitsInCall });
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
  return payloadOf(input, { what: "input", at, of, bytesMax, bounded, admits: admitsInCall });
}

/** Like {@link inputOf}, for what a handler has passed on. It may run outside of that handler. */
export function passedInputOf(
  input: unknown,
  bytesMax: BytesMax,
  of?: string,
  at = "",
  bounded?: Bounded,
): unknown {
  return payloadOf(input, { what: "input", at, of, bytesMax, bounded, admits: () => true });
}
