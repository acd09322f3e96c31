/**
 * Runs the function of an event, and checks its calls. Nothing is read or written here, so a send
 * with one invalid call makes none.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { CANVAS } from "../../base/values/canvas-names.ts";
import { digestOf } from "../../base/values/digest.ts";
import { requireNoOptions, shown } from "../../base/values/options.ts";
import { inputOf } from "../read/task-payloads.ts";
import { requireSentSignalName } from "../steps/callback-token.ts";
import { requireTag } from "../tags.ts";
import { enqueuerOf } from "./bindings.ts";
import type { DelayOptions } from "./enqueue-options.ts";
import { requestOf } from "./enqueue-request.ts";
import type { EnqueueRequest, Enqueuer, ValueOrPromise } from "./enqueuer.ts";
import type { EventCalls } from "./event.ts";
import type { Signal } from "./signal.ts";
import type { RegisteredTask } from "./task.ts";

const CALLS_MAX = 1_000;

/** A call of `to.start`. */
export interface StartCall {
  readonly op: "start";
  readonly name: string;
  readonly request: EnqueueRequest;
}

/** A call of `to.cancel` or `to.signal`, for the tasks of the type `name` that have the tag. */
export type TagCall = { readonly name: string; readonly tag: string } & (
  | { readonly op: "cancel" }
  | {
      readonly op: "signal";
      readonly signal: string;
      readonly value?: unknown;
      /** Differs among the signals of one send, and is the same in its repeats. */
      readonly key: string;
    }
);

/** One call of an event's function. */
export type EventCall = StartCall | TagCall;

/** A send whose calls are valid. It is plain JSON, and shares nothing with the caller's data. */
export interface CheckedSend {
  readonly event: string;
  /** A digest of the event's name and the send's id, if it has one. */
  readonly once?: string | undefined;
  readonly calls: readonly EventCall[];
}

/** A send, and the app of each of its calls. */
export interface RoutedSend {
  readonly send: CheckedSend;
  readonly enqueuers: readonly Enqueuer[];
}

/**
 * Calls `run` at once, and resolves when the schemas of its calls have answered.
 *
 * @throws what `run` throws, and what `delay` or `signal` throws for invalid arguments.
 */
export async function checkSend(
  event: string,
  id: string | undefined,
  run: (to: EventCalls) => unknown,
): Promise<RoutedSend> {
  const once = id === undefined ? undefined : digestOf([event, id]);
  const list = new CallList(event, once);
  try {
    const returned = run(list.to);
    if (typeof Object(returned).then === "function") {
      // Its later calls throw, which must not end the process.
      if (returned instanceof Promise) returned.catch(() => {});
      throw notSynchronous(event, "is async, so nothing was sent");
    }
  } finally {
    list.isClosed = true;
  }
  return { send: { event, once, calls: await Promise.all(list.calls) }, enqueuers: list.enqueuers };
}

function notSynchronous(event: string, what: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `The function of event ${event} ${what}. Await what it needs before the send, and pass that ` +
      "in the event's data.",
  );
}

/** Collects the calls of one send. */
class CallList {
  readonly calls: ValueOrPromise<EventCall>[] = [];
  readonly enqueuers: Enqueuer[] = [];
  isClosed = false;
  readonly #event: string;
  readonly #once: string | undefined;
  readonly #countByTarget = new Map<string, number>();

  readonly to: EventCalls = {
    start: (task: RegisteredTask, input?: unknown, options?: DelayOptions, ...extra: []) =>
      this.#add("start", task, (enqueuer) => {
        requireNoOptions("to.start", extra);
        return this.#start(enqueuer, task, input, options);
      }),
    signal: (task: RegisteredTask, tag: string, signal: Signal, value?: unknown, ...extra: []) =>
      this.#add("signal", task, ({ payloadBytesMax }) => {
        requireNoOptions("to.signal", extra);
        const name = requireSentSignalName(signal);
        const copy = inputOf(value, payloadBytesMax, `signal ${name}`, "", "signals");
        const target = targetOf(task, tag);
        const key = this.#keyFor(task.name, tag, name);
        return { op: "signal", ...target, signal: name, value: copy, key };
      }),
    cancel: (task: RegisteredTask, tag: string, ...extra: []) =>
      this.#add("cancel", task, () => {
        requireNoOptions("to.cancel", extra);
        return { op: "cancel", ...targetOf(task, tag) };
      }),
  };

  constructor(event: string, once: string | undefined) {
    this.#event = event;
    this.#once = once;
  }

  #add(op: string, task: RegisteredTask, check: (app: Enqueuer) => ValueOrPromise<EventCall>) {
    if (this.isClosed) throw notSynchronous(this.#event, `calls to.${op} after it has returned`);
    if (typeof task?.name !== "string" || typeof task.run !== "function") {
      throw new InvalidOptionsError(
        `to.${op} of event ${this.#event} needs a task, as defineTask or declareTask returns ` +
          `it; got ${shown(task)}.`,
      );
    }
    if (this.calls.length === CALLS_MAX) {
      throw new InvalidOptionsError(
        `Event ${this.#event} makes more than ${CALLS_MAX} calls. Let it start one task that ` +
          "enqueues the others with delayMany.",
      );
    }
    const enqueuer = enqueuerOf(task);
    const call = check(enqueuer);
    // Nobody awaits it if a later call throws.
    if (call instanceof Promise) call.catch(() => {});
    this.calls.push(call);
    this.enqueuers.push(enqueuer);
  }

  #start(
    { payloadBytesMax }: Enqueuer,
    task: RegisteredTask,
    input: unknown,
    given?: DelayOptions,
  ) {
    const { name } = task;
    if (given?.tx !== undefined) {
      throw new InvalidOptionsError(
        `to.start of event ${this.#event} takes no tx, because the calls of a send belong together.`,
      );
    }
    const once = this.#once && this.#keyFor(name, given?.id ?? "");
    const callOf = (request: EnqueueRequest): StartCall => {
      const copy = inputOf(request.input, payloadBytesMax, name);
      return {
        op: "start",
        name,
        request: { ...request, input: copy, once: request.once ?? once },
      };
    };
    const request = requestOf(task, input, payloadBytesMax, given);
    return request instanceof Promise ? request.then(callOf) : callOf(request);
  }

  /**
   * Names a call by its target. Between a send and its repeat, a deploy may move the call, and a
   * clock may change its input.
   */
  #keyFor(...target: string[]): string {
    const digest = digestOf([this.#once, target]);
    const count = (this.#countByTarget.get(digest) ?? 0) + 1;
    this.#countByTarget.set(digest, count);
    return digestOf([digest, count]);
  }
}

function targetOf({ name }: RegisteredTask, tag: unknown): { name: string; tag: string } {
  if (name !== CANVAS) return { name, tag: requireTag(tag) };
  throw new InvalidOptionsError(
    "An event cannot tell one canvas from another. Give it a type of its own with " +
      "derive({ name }), and list that in createApp({ tasks }).",
  );
}
