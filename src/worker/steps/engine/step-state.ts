/**
 * The states that a workflow's step goes through in memory. `next-action.ts` decides from them what
 * happens next, and `loop.ts` does it.
 *
 * A `ctx.step` typically goes through ready, working, ended and closed. A `ctx.run` goes through
 * new, ready, open, ended and closed, and a `ctx.waitFor` through open, arrived, ended and closed.
 * A step's end is an "event" in the workflow's history, and to "deliver" the event is to settle the
 * promise that the handler has for the step.
 */
import type { Revision } from "../../../store/store.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import type { Position } from "../../../task/steps/step-record.ts";

/** What the handler receives. */
export type Result = { readonly value: unknown } | { readonly error: unknown };

/** The end of a step, as an entry of the history. */
export interface StepEvent {
  /** Its position in the order of all events. */
  readonly position: Position;
  /** The revision at which it was stored. */
  readonly revision: Revision;
  readonly time: number;
  readonly result: Result;
}

/** The state of a step. In the comments below, "it" is the step. */
export type StepState =
  /** Its input has to be checked. */
  | { readonly is: "new" }
  /** It can start. */
  | { readonly is: "ready" }
  /** It waits until `until`, as between two tries, and then until known events are delivered. */
  | {
      readonly is: "paused";
      readonly until: number;
      readonly reason?: string;
      /** The failure that caused the pause, for display. */
      readonly failing?: FailingStep | undefined;
      /** The pause was read from the step's record, so another worker may have begun it. */
      readonly isResumed?: true;
    }
  /** It cannot start in this attempt, for example because of a limit. The task is requeued. */
  | { readonly is: "deferred" }
  /** Its function runs, or it is starting its tasks. */
  | { readonly is: "working" }
  /** It waits for its timer, for the steps that provide its input, or for its branches. */
  | { readonly is: "blocked" }
  /** It waits for a child task or signal. The last read, at `seenAt` and `seenTime`, had none. */
  | { readonly is: "open"; readonly seenAt: Revision; readonly seenTime: number }
  /** The store has its signal, or the end of its last task. Its event is not recorded yet. */
  | { readonly is: "arrived"; readonly revision: Revision; readonly time: number }
  /** It is a race, and a branch has settled. `isReaction`: the last event directly caused that. */
  | { readonly is: "decided"; readonly isReaction: boolean }
  /** Its event is recorded and can be delivered. */
  | ({ readonly is: "ended" } & StepEvent)
  /** Its event was delivered, or its scope was closed. */
  | { readonly is: "closed" };

/** The state of an open step that has to be read. */
export const UNREAD: StepState = { is: "open", seenAt: 0, seenTime: 0 };

/** The deadline of a sleep or a wait. */
export interface Timer {
  readonly due: number;
  /**
   * It overtakes only events with a higher revision. That is the revision of the record with the
   * deadline, and `Infinity` until that is stored. For a date it is 0.
   */
  readonly storedAt: Revision;
}

/** Whether code waits for a step. `no longer` means that the step has lost a race. */
export type Interest = "awaited" | "not yet" | "no longer";
