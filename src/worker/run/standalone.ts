/**
 * The engine without a worker, for `runHandler` and for tests. The handler is called once and stays
 * in memory. Whenever it waits for nothing but steps, the clock jumps to the next timer.
 */

import { createDeferred } from "../../base/async/deferred.ts";
import { WaitTimeoutError } from "../../base/errors.ts";
import { outside } from "../../base/events/outside.ts";
import { type Clock, unfakedClock } from "../../base/time/clock.ts";
import { systemRandom } from "../../base/values/random.ts";
import type { Store } from "../../store/store.ts";
import { withoutCodec } from "../../store/views.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { resolveTimeout } from "../../task/define/timeout.ts";
import { NEVER_TAKEN, toRunning } from "../../task/records/next-state.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { HostSlot, Pause, StepsHost } from "../steps/engine/host.ts";
import { Journal } from "../steps/engine/journal.ts";
import { Workflow } from "../steps/engine/workflow.ts";
import type { ObservedCall } from "../steps/rehearsal.ts";
import { witnessStrays } from "./strays.ts";
import { stepVerdict } from "./verdict.ts";

/** More jumps than this mean a function that returns `snooze` for ever. */
const JUMPS_MAX = 100_000;
const IO_CHECK_MS = 5;
const DAY_MS = 86_400_000;

/** A call of a handler outside of a worker. */
export interface Standalone {
  readonly task: RegisteredTask;
  readonly spec: SpecRecord;
  readonly io: ObservedCall;
  /** Opens an empty store for the history. */
  openStore(clock: Clock): Store;
  /** Called when the handler waits, and no timer is left. It must end a step, or throw. */
  stuck(): void;
}

/** Runs `call` with a new workflow, and returns what it returns. */
export async function runStandalone<Out>(
  alone: Standalone,
  call: (workflow: Workflow) => Promise<Out>,
): Promise<Out> {
  const failed = createDeferred<never>();
  const state = { isCalling: true, skippedMs: 0, jumps: 0 };
  // As in a test app, time moves only to the next timer.
  const clock: Clock = { ...unfakedClock, now: () => alone.spec.createdAt + state.skippedMs };
  const wait = async ({ ms, rests, wakeup }: Pause) => {
    if (!rests || alone.io.doesIo) {
      const realMs = rests ? IO_CHECK_MS : Math.min(ms, DAY_MS);
      // This timer is no I/O of the handler.
      const cancel = outside(() =>
        clock.after(realMs, () => {
          // A function that runs for longer than a sleep may be waiting for that sleep's end.
          if (!rests) state.skippedMs += realMs;
          wakeup.wake();
        }),
      );
      await wakeup.wait();
      cancel();
    } else if (!Number.isFinite(ms)) alone.stuck();
    else if (state.jumps++ < JUMPS_MAX) state.skippedMs += ms;
    else throw new WaitTimeoutError(`The handler did not finish after ${JUMPS_MAX} timers fired.`);
    return false;
  };
  const store = withoutCodec(alone.openStore(clock));
  const host = hostOf(alone, { store, clock, wait, fail: failed.reject }, state);
  const workflow = new Workflow(host, new Journal(host));
  const forgetStrays = witnessStrays(() => []);
  try {
    const ended = alone.io.around(() => call(workflow));
    state.isCalling = false;
    return await Promise.race([ended, failed.promise]);
  } finally {
    workflow.close(false);
    alone.io.end();
    forgetStrays();
  }
}

interface StandaloneHostDeps extends Pick<StepsHost, "store" | "fail">, Pick<HostSlot, "wait"> {
  readonly clock: Clock;
}

function hostOf(
  { task, spec }: Standalone,
  { store, clock, wait, fail }: StandaloneHostDeps,
  state: { readonly isCalling: boolean },
): StepsHost {
  const { id, name, queue, priority, createdAt: at } = spec;
  const attempt: Attempt = {
    id,
    fence: 0,
    bytes: 0,
    ready: { id, name },
    position: { queue, priority, sequence: "" },
    state: toRunning(NEVER_TAKEN, at, { attempt: 1, takenAt: at }),
  };
  const nothing = () => {};
  const unused = () => {
    throw new Error("A handler that runs without a worker cannot start tasks or sleep.");
  };
  return {
    store,
    attempt,
    spec,
    middleware: [],
    resultBytesMax: 262_144,
    aborted: undefined,
    cancel: undefined,
    isStopping: false,
    isStrict: false,
    fail,
    delivers: nothing,
    nextSequence: unused,
    leave: unused,
    runtime: { clock, random: systemRandom },
    giveUp: new AbortController().signal,
    calledAt: clock.monotonic(),
    get isCalling() {
      return state.isCalling;
    },
    commits: {
      guardsMax: 25,
      commit: async (part) => (await store.commit([part]))[0]?.revision ?? 0,
      start: unused,
      declaresUndo: nothing,
      lostBy: async () => true,
    },
    slot: {
      wait,
      rest: nothing,
      restMs: () => Number.POSITIVE_INFINITY,
      resume: () => undefined,
      beforeSleep: unused,
      onLateActivity: nothing,
    },
    policy: {
      timeout: task.timeout === undefined ? undefined : resolveTimeout(task.timeout),
      judge: async (end, tries, retry, isUndo) => {
        const facts = { attempt, spec, task, settings: {}, now: clock.now(), chance: 0.5 };
        return stepVerdict({ ...facts, step: { tries, retry, isUndo } }, end, false);
      },
      claimTry: () => true,
      timedOut: nothing,
      runs: nothing,
    },
  };
}
