/** Calls the user's callbacks as if the turn were one call of the SDK. */

import type { ai, SdkCall } from "./sdk.ts";

type Step = ai.StepResult<ai.ToolSet>;
type Callback = ((event: never) => unknown) | undefined;

/** The fields of `onEnd` that collect those of all steps. */
const COLLECTED = [
  "content",
  "files",
  "sources",
  "warnings",
  "toolCalls",
  "staticToolCalls",
  "dynamicToolCalls",
  "toolResults",
  "staticToolResults",
  "dynamicToolResults",
];

/** The callbacks of one turn. */
export class TurnCallbacks {
  /** Resolves when the callbacks so far have returned. */
  idle: Promise<unknown> = Promise.resolve();
  readonly #call: SdkCall;
  #lastEnd: object = {};

  constructor(call: SdkCall) {
    this.#call = call;
  }

  /** The callbacks for a call of the SDK that follows these steps. */
  after(earlier: readonly Step[]): object {
    const call = this.#call;
    const { length } = earlier;
    const numbered = (event: { stepNumber: number }) => event.stepNumber + length;
    return {
      ...(length > 0 && { onStart: undefined, experimental_onStart: undefined }),
      onChunk: this.#queued(call.onChunk),
      onToolExecutionStart: this.#queued(
        call.onToolExecutionStart ?? call.experimental_onToolCallStart,
      ),
      onToolExecutionEnd: this.#queued(
        call.onToolExecutionEnd ?? call.experimental_onToolCallFinish,
      ),
      onStepStart: (event: { stepNumber: number; steps: Step[] }) =>
        this.#notify(call.onStepStart ?? call.experimental_onStepStart, {
          ...event,
          stepNumber: numbered(event),
          steps: [...earlier, ...event.steps],
        }),
      onStepEnd: (step: Step) =>
        this.#notify(
          call.onStepEnd ?? call.onStepFinish,
          Object.assign(step, { stepNumber: numbered(step) }),
        ),
      onEnd: (event: object) => {
        this.#lastEnd = event;
      },
    };
  }

  /** Calls `onEnd` with the whole turn. */
  end(steps: readonly Step[], responseMessages: readonly ai.ModelMessage[]): Promise<unknown> {
    const lists = COLLECTED.map((name) => [
      name,
      steps.flatMap((step) => Object(step)[name] ?? []),
    ]);
    const usage = totalUsageOf(steps);
    return this.#notify(this.#call.onEnd ?? this.#call.onFinish, {
      ...this.#lastEnd,
      ...Object.fromEntries(lists),
      steps,
      responseMessages,
      usage,
      totalUsage: usage,
    });
  }

  /**
   * Wraps a callback so that the SDK does not wait for it. Otherwise the order of parallel tools'
   * results would depend on timing, and a replay would show some twice.
   */
  #queued(callback: Callback): Callback {
    return callback && ((event) => void this.#notify(callback, event));
  }

  /** Like the SDK, this ignores what a callback throws. */
  #notify(callback: Callback, event: object): Promise<unknown> {
    if (!callback) return Promise.resolve();
    this.idle = this.idle.then(() => callback(event as never)).catch(() => {});
    return this.idle;
  }
}

/** The usage of all steps. */
export function totalUsageOf(steps: readonly Step[]): ai.LanguageModelUsage {
  const usages = steps.map((step): unknown => ({ ...step.usage, raw: undefined }));
  return usages.reduce(sum) as ai.LanguageModelUsage;
}

/** Adds counts of tokens, which may be nested or missing. */
function sum(one: unknown, other: unknown): unknown {
  if (one === undefined || other === undefined) return one ?? other;
  if (typeof one === "number") return one + Number(other);
  const names = Object.keys({ ...Object(one), ...Object(other) });
  return Object.fromEntries(names.map((at) => [at, sum(Object(one)[at], Object(other)[at])]));
}
