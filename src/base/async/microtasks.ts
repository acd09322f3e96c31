/**
 * Tells whether the microtask queue has emptied since some moment, so that I/O could have run.
 *
 * A *run* is the current synchronous code plus all microtasks that follow from it. Save
 * `currentMicrotasks()` now and check its `isOver` later: while it is false, the code has awaited
 * only promises that needed no timer or I/O.
 */

// Captured at load time. If a test's fake timers replaced them, the current run would never end.
const { queueMicrotask } = globalThis;
const { nextTick } = process;

/** The running code, and all microtasks that follow from it. */
export interface MicrotaskRun {
  readonly isOver: boolean;
}

let current: MicrotaskRun | undefined;

/** Returns the run to which the calling code belongs. All callers within a run share one object. */
export function currentMicrotasks(): MicrotaskRun {
  if (current) return current;
  const run = { isOver: false };
  const end = () => {
    run.isOver = true;
    current = undefined;
  };
  // A tick that a microtask schedules runs once the microtask queue is empty.
  queueMicrotask(() => nextTick(end));
  current = run;
  return run;
}

const RESOLVED = Promise.resolve();

/** Calls `action` in a microtask. `queueMicrotask` costs more, as it creates an async resource. */
export function inMicrotask(action: () => unknown): void {
  void RESOLVED.then(action);
}
