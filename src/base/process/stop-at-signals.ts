/**
 * Handles the stop signals for programs that start a part of etask, such as a worker, without
 * awaiting its `run()`. That part first stops cleanly. Then the signal ends the process, as it
 * would have without etask.
 *
 * - If the program has its own listener for the signal, that listener decides, and nothing stops.
 * - If the program awaits some other `run()`, it goes on when that returns, so the process stays.
 *   Only SIGUSR2 (a restart by nodemon) ends it even then, a little later.
 * - A second signal ends the process at once, also if a `once` listener has handled the first.
 */
import { type Clock, isSystemClock, systemClock } from "../time/clock.ts";
import { runExitHooks } from "./exit-hooks.ts";
import {
  createListenerGroup,
  FOR_BACKGROUND,
  hasBackgroundListener,
  hasOtherListeners,
  isRunAwaited,
  removeEtaskListeners,
  SAME_SIGNAL_MS,
  STOP_SIGNALS,
  type StopSignalName,
} from "./stop-signals.ts";

type StopCallback = (signal: StopSignalName) => Promise<void>;

/** How long a program may continue after a `run()` that SIGUSR2 has ended. */
const RESTART_GRACE_MS = 2_000;

/** The callbacks that stop the running workers and other components. */
const stopCallbacks = new Set<StopCallback>();
const addListener = createListenerGroup(FOR_BACKGROUND);
let removeListener: (() => void) | undefined;
/** When the first signal arrived. Set only while the callbacks are running. */
let stoppingSince: number | undefined;
/** When each signal was last handled by the program's own listener. */
const handledByProgramAt = new Map<StopSignalName, number>();

/**
 * Calls `stop` at the first stop signal, and ends the process once all such callbacks are done; a
 * later signal ends it at once. Returns a function that unregisters `stop`. On a simulated clock
 * nothing would ever finish, so signals keep their usual effect there.
 */
export function stopAtSignals(clock: Clock, stop: StopCallback): () => void {
  if (!isSystemClock(clock)) return () => {};
  removeListener ??= addListener((name) => void onSignal(name));
  stopCallbacks.add(stop);
  return () => {
    const wasLast = stopCallbacks.delete(stop) && stopCallbacks.size === 0;
    if (wasLast && stoppingSince === undefined) stopListening();
  };
}

async function onSignal(name: StopSignalName): Promise<void> {
  const now = systemClock.monotonic();
  if (hasOtherListeners(name)) return void handledByProgramAt.set(name, now);
  const firstSignalAt = stoppingSince ?? handledByProgramAt.get(name);
  const isSecondSignal = firstSignalAt !== undefined && now - firstSignalAt > SAME_SIGNAL_MS;
  if (isSecondSignal) {
    // The CLI, which awaits `run()`, handles a second signal itself to choose the exit code.
    if (!isRunAwaited(name)) endProcess(name);
  } else if (stoppingSince === undefined) {
    stoppingSince = now;
    await stopAllAndEnd(name);
  }
}

async function stopAllAndEnd(name: StopSignalName): Promise<void> {
  const wasRunAwaited = isRunAwaited(name);
  await Promise.allSettled([...stopCallbacks].map((stop) => stop(name)));
  stopListening();
  stoppingSince = undefined;
  // Another copy of etask in this process may still be busy: the last one to finish ends it.
  const endIfLast = () => {
    if (!hasBackgroundListener(name)) endProcess(name);
  };
  // nodemon sends SIGUSR2 only once, and would wait forever for a program that goes on.
  if (!wasRunAwaited) endIfLast();
  else if (name === "SIGUSR2") systemClock.after(RESTART_GRACE_MS, endIfLast);
}

function stopListening(): void {
  removeListener?.();
  removeListener = undefined;
  handledByProgramAt.clear();
}

/** Runs the exit hooks, and sends the signal again so that it has its default effect. */
function endProcess(name: StopSignalName): void {
  removeEtaskListeners(name);
  if (!hasOtherListeners(name)) runExitHooks();
  process.kill(process.pid, name);
  // The kernel shields process 1 from signals without a listener.
  if (process.pid === 1) process.exit(STOP_SIGNALS[name]);
  // `exit` hooks run in a later turn of the event loop, which an idle program would never reach.
  void systemClock.sleep(SAME_SIGNAL_MS);
}
