/** Tells whether the microtask queue has emptied since some moment, so that I/O could have run. */

// Taken now, because a test's fake timers would never end the run that all callers share.
const { queueMicrotask } = globalThis;
const { nextTick } = process;

/** The running code, and all microtasks that follow from it. */
export interface MicrotaskRun {
  readonly isOver: boolean;
}

let current: MicrotaskRun | undefined;

/** The run of which the calling code is a part. */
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
