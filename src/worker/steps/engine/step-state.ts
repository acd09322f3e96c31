/**
 * The states of a step. `next-action.ts` decides from them what happens next, and `loop.ts` does
 * it. The rules are in `src/worker/steps/engine/README.md`.
 */
import type { Revision } from "../../../store/store.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import type { Position } from "../../../task/steps/step-record.ts";

/** What the handler receives. */
export type Result = { readonly value: unknown } | { readonly error: unknown };

/** The end of a step, as an entry of the history. */
export interface StepEvent {
  readonly position: Position;
  /** The revision at which it was stored. */
  readonly revision: Revision;
  readonly time: number;
  readonly result: Result;
}

/** Where a step is in its life. */
export type StepState =
  /** Its input has to be checked. */
  | { readonly is: "new" }
  /** It can start. */
  | { readonly is: "ready" }
  /** It can start again at that time, once all known events have been delivered. */
  | {
      readonly is: "paused";
      readonly until: number;
      readonly reason?: string;
      readonly failing?: FailingStep | undefined;
      /** The pause was read from the step's record, so another worker may have begun it. */
      readonly isResumed?: true;
    }
  /** Only another attempt can start it. */
  | { readonly is: "deferred" }
  /** Its function runs, or it is starting its tasks. */
  | { readonly is: "working" }
  /** It waits for its timer, for the steps that provide its input, or for its branches. */
  | { readonly is: "blocked" }
  /** It waits for a task or a signal. As of that revision and time, the store had neither. */
  | { readonly is: "open"; readonly seenAt: Revision; readonly seenTime: number }
  /** The store has its signal, or the end of its last task. Its event is not recorded yet. */
  | { readonly is: "arrived"; readonly revision: Revision; readonly time: number }
  /** A branch of this race has settled; `isReaction`: as a direct result of the last event. */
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
  /** The revision of the record with the deadline; `Infinity` until it is stored. */
  readonly storedAt: Revision;
}

/**
 * Whether code waits for a step: `awaited` now, `not yet`, or `no longer` because the step has lost
 * a race.
 */
export type Interest = "awaited" | "not yet" | "no longer";
