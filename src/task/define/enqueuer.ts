/**
 * The interface between task definitions and the broker. `task.delay()` builds an
 * {@link EnqueueRequest}, and passes it to the {@link Enqueuer} of its app.
 */
import { EtaskError, messageOf } from "../../base/errors.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import { type HandlerHere, handlers } from "../attempts/attempt-here.ts";
import type { EventReport } from "../records/event-report.ts";
import type { ParentRecord } from "../records/records.ts";
import type { ResolvedClaim } from "./claim.ts";
import type { ResolvedDelayOptions } from "./enqueue-options.ts";
import type { TaskHandle, WaitOptions } from "./handle.ts";
import type { Signal } from "./signal.ts";

/** One task to enqueue, checked and ready to be written. */
export interface EnqueueRequest {
  readonly name: string;
  readonly input: unknown;
  /** @internal */ readonly options: ResolvedDelayOptions;
  /** @internal */ readonly claim?: ResolvedClaim | undefined;
  /** The schedule that creates the task, and the time of the run, in ms since the epoch. */
  readonly schedule?: { readonly name: string; readonly tick: number };
  /** @internal The workflow of which the task is a step. */
  readonly parent?: ParentRecord;
  /** For an `rpcTask`: the name of the agent that it will call. */
  readonly agent?: string;
  /** The task is a chunk of a `ctx.map`: its input is a list, and its handler runs per item. */
  readonly chunk?: true;
  /** For a chunk: the indexes of inputs that are `undefined`. */
  readonly absent?: readonly number[];
  /** Set if the task is enqueued by the `undo` function of a workflow's step. */
  readonly byUndo?: true;
  /** With `unique`: the id of the task whose handler makes the call. It is not stored. */
  readonly caller?: string;
  /** The call may store its input without the workers' codec. It is not stored. */
  readonly allowPlain?: true;
  /** @internal Its `id` was generated for the call, and so counts as none that a user chose. */
  readonly hasGeneratedId?: true;
  /** @internal A digest that names the call. For four days, a repeat of it does nothing. */
  readonly once?: string | undefined;
  /** The caller's transaction, as it was given. */
  readonly tx?: unknown;
  /** The signal of `signalOrStart`. */
  readonly signal?: {
    readonly signal: Signal;
    readonly value: unknown;
    readonly id: string | undefined;
  };
}

/** A value, or a promise of it. */
export type ValueOrPromise<T> = T | Promise<T>;

/** A task's access to the broker. `app/app.ts` provides it, so tasks need not import the broker. */
export interface Enqueuer {
  /** Identifies the app's store: its URL, or the store itself if it has none. */
  readonly place?: unknown;
  /** Largest input, in bytes of JSON. */
  readonly payloadBytesMax: BytesMax;
  /** Enqueues one task. If too many are under way, it throws `STORE_BUSY` synchronously. */
  enqueue(request: EnqueueRequest, wait?: WaitOptions): Promise<TaskHandle>;
  /** Enqueues any number of tasks, in order. @throws EnqueuePartialError */
  enqueueMany(
    requests: Iterable<ValueOrPromise<EnqueueRequest>>,
    wait?: WaitOptions,
  ): Promise<TaskHandle[]>;
  /** Enqueues tasks of one kind while their requests are read. @throws EnqueueCutError */
  enqueueEach(
    requests: AsyncIterator<EnqueueRequest>,
    kind: EnqueuedKind,
    wait?: WaitOptions,
  ): Promise<EnqueuedCount>;
  /** A handle of a task that was enqueued earlier or elsewhere. */
  handle(id: string): TaskHandle;
  /** @internal Set while its app is not open. Opens that, and returns its enqueuer. */
  open?(): Promise<Enqueuer>;
}

/** The async context of a handler that may be replayed. */
export interface ReplayableHere extends HandlerHere {
  /** Wraps `direct`, unless the running code belongs to a step. */
  enqueuerFor(direct: Enqueuer): Enqueuer;
  /** Calls `send`, unless an earlier call of the handler has, outside of its steps. */
  sendOnce(
    event: string,
    digestOf: () => string,
    send: () => Promise<EventReport>,
  ): Promise<EventReport>;
}

/** The enqueuer for the running code: `direct`, or one that keeps a replay from repeating calls. */
export function enqueuerHere(direct: Enqueuer): Enqueuer {
  const here: Partial<ReplayableHere> | undefined = handlers.getStore();
  return here?.enqueuerFor?.(direct) ?? direct;
}

/** Sends an event, unless the running code is the replay of a send with the same digest. */
export function sendHere(...args: Parameters<ReplayableHere["sendOnce"]>): Promise<EventReport> {
  const here: Partial<ReplayableHere> | undefined = handlers.getStore();
  const [, , send] = args;
  return here?.sendOnce?.(...args) ?? send();
}

/** The id belongs to a task of another name. */
export class IdTakenError extends EtaskError {
  readonly code = "ID_TAKEN";
}

/** The task belongs to no open app. List it in `createApp({ tasks })`. */
export class TaskUnboundError extends EtaskError {
  readonly code = "TASK_UNBOUND";
}

/** How many inputs of an iterable were enqueued. */
export interface EnqueuedCount {
  /** Number of inputs, from the first one on, that certainly have a task. */
  readonly accepted: number;
  /** Number of tasks created for them; the other inputs joined an existing task. */
  readonly created: number;
}

/**
 * Not all tasks of an iterable were accepted: the store failed, an input was refused, or the
 * iterable itself threw, as `cause` says. `count` says how many were.
 */
export class EnqueueCutError extends EtaskError {
  readonly code = "ENQUEUE_CUT";
  readonly count: EnqueuedCount;
  /**
   * Continues after a failure of the store, with the same ids, so that no task is created twice.
   * Rejects again if the iterable or an input was the cause. `wait` limits this call; that of the
   * first call does not apply.
   */
  readonly resume: (wait?: WaitOptions) => Promise<EnqueuedCount>;

  constructor(count: EnqueuedCount, cause: unknown, resume: EnqueueCutError["resume"]) {
    const why = messageOf(cause);
    super(`Enqueueing was interrupted after ${count.accepted} tasks were accepted. ${why}`, {
      cause,
    });
    this.count = count;
    this.resume = resume;
  }
}

/** A task that the store did not confirm. With `applied: "unknown"` it may have been stored. */
export interface MissingTask {
  /** Its index in the given list. */
  readonly index: number;
  readonly id: string;
  readonly applied: "no" | "unknown";
}

/** The codes of causes that a `resume()` would meet again. */
const LASTING_REFUSALS = ["TAG_MISMATCH", "ID_TAKEN", "INVALID_OPTIONS", "PAYLOAD_TOO_LARGE"];

/**
 * Some of many tasks were not accepted. `landed` and `missing` together are all of them, each in
 * the given order. `resume()` enqueues the missing ones under the same ids, so that none is created
 * twice.
 */
export class EnqueuePartialError extends EtaskError {
  readonly code = "ENQUEUE_PARTIAL";
  readonly landed: readonly TaskHandle[];
  readonly missing: readonly MissingTask[];
  /**
   * Tries again; resolves to the handles of all tasks, in the given order. `wait` limits this call;
   * that of the first call does not apply.
   */
  readonly resume: (wait?: WaitOptions) => Promise<TaskHandle[]>;

  constructor(
    landed: readonly TaskHandle[],
    missing: readonly MissingTask[],
    cause: unknown,
    resume: EnqueuePartialError["resume"],
  ) {
    const total = landed.length + missing.length;
    const why = messageOf(cause);
    const remedy = LASTING_REFUSALS.includes(Object(cause).code)
      ? "correct the call that was refused, and enqueue those in missing again"
      : "call resume() for the rest";
    super(`${landed.length} of ${total} tasks were accepted; ${remedy}. ${why}`, { cause });
    this.landed = landed;
    this.missing = missing;
    this.resume = resume;
  }
}

/** The name and queue of tasks that one call enqueues. */
export interface EnqueuedKind {
  readonly name: string;
  /** The queue of the first task. */
  readonly queue: string;
}
