/**
 * Calls the callbacks that the user has passed to `runAgent`, such as `onStepEnd` and `onEnd`.
 *
 * One call of `runAgent` may call the AI SDK's `streamText` several times, because each wait for an
 * approval ends that call. The user should not notice this. So `onStart` and `onEnd` are called
 * once, and the numbers of the SDK's steps continue from one `streamText` call to the next.
 */

import type { ai, SdkCall } from "./sdk.ts";

type Step = ai.StepResult<ai.ToolSet>;
type Callback = ((event: never) => unknown) | undefined;

/** The fields of the `onEnd` event that concatenate the same-named lists of all steps. */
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
  /** Resolves when all callbacks so far have returned. They run one at a time on this chain. */
  allReturned: Promise<unknown> = Promise.resolve();
  readonly #settings: SdkCall;
  /** The SDK's latest `onEnd` event, which is held back until the turn ends. */
  #lastEnd: object = {};

  constructor(settings: SdkCall) {
    this.#settings = settings;
  }

  /** The callback settings for the next `streamText` call, given the steps of the earlier ones. */
  settingsAfter(earlier: readonly Step[]): object {
    const user = this.#settings;
    const onToolStart = user.onToolExecutionStart ?? user.experimental_onToolCallStart;
    const onToolEnd = user.onToolExecutionEnd ?? user.experimental_onToolCallFinish;
    const { length } = earlier;
    const stepNumberInTurn = (event: { stepNumber: number }) => event.stepNumber + length;
    return {
      ...(length > 0 && { onStart: undefined, experimental_onStart: undefined }),
      onChunk: this.#queued(user.onChunk),
      onToolExecutionStart: this.#queued(onToolStart),
      onToolExecutionEnd: this.#queued(onToolEnd),
      onStepStart: (event: { stepNumber: number; steps: Step[] }) =>
        this.#notify(user.onStepStart ?? user.experimental_onStepStart, {
          ...event,
          stepNumber: stepNumberInTurn(event),
          steps: [...earlier, ...event.steps],
        }),
      onStepEnd: (step: Step) =>
        this.#notify(
          user.onStepEnd ?? user.onStepFinish,
          Object.assign(step, { stepNumber: stepNumberInTurn(step) }),
        ),
      onEnd: (event: object) => {
        this.#lastEnd = event;
      },
    };
  }

  /** Calls the user's `onEnd` with the steps, messages and token usage of the whole turn. */
  callOnEnd(steps: readonly Step[], messages: readonly ai.ModelMessage[]): Promise<unknown> {
    const lists = COLLECTED.map((name) => [
      name,
      steps.flatMap((step) => Object(step)[name] ?? []),
    ]);
    const usage = totalUsageOf(steps);
    return this.#notify(this.#settings.onEnd ?? this.#settings.onFinish, {
      ...this.#lastEnd,
      ...Object.fromEntries(lists),
      steps,
      responseMessages: messages,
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

  /** Runs a callback after the earlier ones. Like the SDK, this ignores what it throws. */
  #notify(callback: Callback, event: object): Promise<unknown> {
    if (!callback) return Promise.resolve();
    this.allReturned = this.allReturned.then(() => callback(event as never)).catch(() => {});
    return this.allReturned;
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
  return Object.fromEntries(
    names.map((name) => [name, sum(Object(one)[name], Object(other)[name])]),
  );
}
