/** How `testApp` makes a worker replay handlers more often than it would in production. */
import type { SpecRecord } from "../../task/records/records.ts";
import type { CallTrace } from "./replay-check.ts";

/** The key of a {@link Rehearsal} among the options of a worker. */
export const REHEARSAL: unique symbol = Symbol("etask.rehearsal");

/** What a worker asks a test about a handler that has requested `steps` steps. */
export interface Rehearsal {
  /** Isolated tasks are loaded at their first attempt: a test runs few tasks of a whole app. */
  readonly loadsLazily?: boolean;
  /** The last call of each unfinished workflow, by its id. Absent: calls are not compared. */
  readonly traces?: Map<string, CallTrace>;
  /** Fails the test. */
  fail(error: unknown): void;
  /** Whether to replay it before its next event; it had `before` steps at its last replay. */
  replays(steps: number, before: number): boolean;
  /** How long it stays awake while nothing changes, at least. */
  awakeMs(steps: number): number;
  /** Starts to observe one call of a handler. */
  observe(call: HandlerCall): ObservedCall;
}

/** One call of a handler. */
export interface HandlerCall {
  readonly spec: SpecRecord;
  /** The same for a call and its replays. */
  readonly runKey: string;
  /** An earlier call has used steps. */
  readonly isReplay: boolean;
}

/** One call of a handler whose own I/O is observed. */
export interface ObservedCall {
  around<Out>(handler: () => Out): Out;
  /** Whether its code outside of steps waits for a timer, a file, a program or the network. */
  readonly doesIo: boolean;
  end(): void;
}
