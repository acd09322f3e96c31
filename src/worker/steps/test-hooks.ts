/**
 * The hooks through which `testApp` makes a worker replay workflow handlers more often than it
 * would in production, to reveal those that are not deterministic (`forced-replays.ts`).
 */
import type { CallTrace } from "./replay-check.ts";

/** The key of a {@link TestHooks} among the options of a worker. */
export const TEST_HOOKS: unique symbol = Symbol("etask.rehearsal");

/** What a worker asks of a test. `steps` is the number of steps that a handler has requested. */
export interface TestHooks {
  /** Load isolated tasks only at their first attempt, since a test runs few of an app's tasks. */
  readonly loadsLazily?: boolean;
  /** What each unfinished workflow's last call requested, by id. If absent, nothing is compared. */
  readonly traces?: Map<string, CallTrace>;
  /** Fails the test. */
  fail(error: unknown): void;
  /** Whether to replay the handler before its next event. `before`: `steps` at the last replay. */
  shouldReplay(steps: number, before: number): boolean;
  /** The least time for which an idle handler stays in memory before its task goes to sleep. */
  awakeMs(steps: number): number;
  /** Starts to observe one call of a handler. */
  observe(): ObservedCall;
}

/** One call of a handler whose own I/O is observed. */
export interface ObservedCall {
  /** Calls the handler, and tracks the I/O that it starts. */
  around<Out>(handler: () => Out): Out;
  /** Whether its code outside of steps waits for a timer, a file, a program or the network. */
  readonly doesIo: boolean;
  /** Stops observing. */
  end(): void;
}
