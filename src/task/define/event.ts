/** The public types of events; see `app/define-event.ts`. */
import { EtaskError, messageOf } from "../../base/errors.ts";
import type { EventReport } from "../records/event-report.ts";
import type { DelayOptions } from "./enqueue-options.ts";
import type { Signal } from "./signal.ts";
import type { BaseTask, RegisteredTask } from "./task.ts";

export type { EventReport };

/** The arguments after a task. The input is optional if the task has none. */
type StartArguments<In> =
  | [input: NoInfer<In>, options?: Omit<DelayOptions, "tx"> | undefined]
  | (undefined extends In ? [] : never);

/** What an event can do. The calls take effect in their order, once its function has returned. */
export interface EventCalls {
  /** Enqueues a task, as `task.delay` does. */
  start<In>(task: BaseTask<In>, ...given: StartArguments<In>): void;
  /** Sends a signal to the unfinished tasks of this type that have the tag, also child tasks. */
  signal<Value>(
    task: RegisteredTask,
    tag: string,
    signal: Signal<Value>,
    ...value: [value: NoInfer<Value>] | (undefined extends Value ? [] : never)
  ): void;
  /** Cancels the unfinished tasks of this type that have the tag, also child tasks. */
  cancel(task: RegisteredTask, tag: string): void;
}

/** Anything but a promise. */
type Synchronous =
  ReturnType<() => void> | null | boolean | number | string | (object & { readonly then?: never });

/** Says what an event does. It must be synchronous. Its result is ignored. */
export type EventFunction<Data> = (data: Data, to: EventCalls) => Synchronous;

/** Options for sending an event. */
export interface SendEventOptions {
  /**
   * 1 to 200 characters. For four days, a send of this event with the same id does only what is
   * left undone.
   */
  readonly id?: string | undefined;
  /**
   * Your open PostgreSQL transaction, as for `delay`. All calls are made after it has committed, or
   * none is.
   */
  readonly tx?: object | undefined;
}

/** Something that has happened, and what it does to tasks; see `defineEvent`. */
export interface TaskEvent<Data = void> {
  readonly name: string;
  /**
   * Checks all calls of the event's function, and then makes them in order.
   *
   * @throws like `delay`, if no call was made.
   * @throws EventPartialError (`EVENT_PARTIAL`) if some may have been. Send it again with its id.
   */
  send(data: Data, options?: SendEventOptions): Promise<EventReport>;
}

/** A send has stopped halfway, as `cause` says. Repeating it with the same id does the rest. */
export class EventPartialError extends EtaskError {
  readonly code = "EVENT_PARTIAL";
  /** The tasks that it has certainly reached. */
  readonly reached: EventReport;

  /** `where` names the call that has failed. */
  constructor(event: string, where: string, hasId: boolean, reached: EventReport, cause: unknown) {
    const remedy = hasId
      ? "Send it again with the same id, which does only the rest."
      : "It has no id, so sending it again repeats the earlier calls.";
    super(`Event ${event} has stopped ${where}. ${remedy} ${messageOf(cause)}`, { cause });
    this.reached = reached;
  }
}
