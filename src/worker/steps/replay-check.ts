/**
 * Finds workflow handlers that are not deterministic. It runs only under `testApp`.
 *
 * A `CallTrace` lists the steps that one call of a handler requests. When the handler is replayed,
 * the new trace is compared with the previous one. After the same number of events (ends of steps),
 * both calls must have requested the same steps, and given their child tasks the same inputs.
 */

import { isDeepStrictEqual } from "node:util";
import { shortened } from "../../base/text/printable.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import { StepMisusedError } from "../../task/define/steps.ts";
import { passedInputOf } from "../../task/read/task-payloads.ts";
import type { Step } from "./engine/step.ts";
import type { Workflow } from "./engine/workflow.ts";
import { losersIn } from "./heuristics/late-branches.ts";

const SHOWN_LENGTH_MAX = 200;

interface Request {
  readonly step: Step;
  /** How many events the handler had received when it requested the step. */
  readonly delivered: number;
  /** A copy of the step's input; `undefined` if it is not JSON, such as a promise. */
  readonly input: { readonly value: unknown } | undefined;
}

/** The steps that one call of a handler requests. */
export class CallTrace {
  readonly #flow: Workflow;
  readonly #requests = new Map<string, Request>();

  constructor(flow: Workflow) {
    this.#flow = flow;
  }

  add(step: Step, input: unknown): void {
    const { currentTry, history } = this.#flow;
    // A map's iterable has requested this step, and a replay need not read that iterable again.
    if (currentTry) return;
    // For a map (kind `tasks`), compare only its inputs, not its options.
    const value = step.fields.kind === "tasks" ? Object(input).inputs : input;
    this.#requests.set(step.key, { step, delivered: history.delivered, input: copyOf(value) });
  }

  /** The error for the first difference. Both calls must have ended, or wait only for steps. */
  differenceFrom(earlier: CallTrace): StepMisusedError | undefined {
    const { host } = this.#flow;
    if (runKeyOf(host) !== runKeyOf(earlier.#flow.host)) return undefined;
    const [difference] = this.#differences(earlier);
    if (difference === undefined) return undefined;
    return new StepMisusedError(
      `The handler of ${host.spec.name} is not deterministic: a replay ${difference}. Read the ` +
        "time, random values and outside state inside ctx.step, and use the step's result.",
    );
  }

  *#differences(earlier: CallTrace): Generator<string, void> {
    const { history } = this.#flow;
    // A replay does not wait for the losers of a race.
    const losers = losersIn(history);
    for (const [key, { step, delivered, input }] of earlier.#requests) {
      if (step.isLost || losers.has(key)) continue;
      const replayed = this.#requests.get(key);
      if (!replayed && delivered <= history.delivered)
        yield `no longer requested the step ${step.name}`;
      if (!input || !replayed?.input || isDeepStrictEqual(input, replayed.input)) continue;
      const [now, before] = [textOf(replayed.input), textOf(input)];
      yield `gave the step ${step.name} the input ${now} instead of ${before}`;
    }
    for (const [key, { step, delivered }] of this.#requests) {
      if (step.isLost || step.stored || earlier.#requests.has(key)) continue;
      if (delivered <= earlier.#flow.history.delivered) yield `requested the new step ${step.name}`;
    }
  }
}

/** Equal for a call and its replays. After a retry or `again()`, the path may rightly differ. */
function runKeyOf({ spec, attempt }: Pick<Workflow["host"], "spec" | "attempt">): string {
  return [spec.createdAt, spec.round, attempt.state.generation, attempt.state.attempt].join();
}

/** Wraps the copy, so that a missing input can be compared, too. */
function copyOf(input: unknown): { readonly value: unknown } | undefined {
  return unlessThrows(() => ({
    value: passedInputOf(input, Number.POSITIVE_INFINITY),
  }));
}

function textOf({ value }: { readonly value: unknown }): string {
  return shortened(String(JSON.stringify(value)), SHOWN_LENGTH_MAX);
}
