/**
 * Handles the stop signals for programs that start a part of etask, such as a worker, without
 * awaiting its `run()`. That part first stops cleanly. Then the signal ends the process, as it
 * would have without etask.
 *
 * If the program has its own listener for the signal, nothing here runs. If it awaits one of
 * etask's `run()` methods, it continues when that returns, so the process is not ended either. If
 * the program's listener handled a signal and was then removed, as with `once`, a repeat of that
 * signal counts as a second signal, which ends the process at once.
 *
 * SIGUSR2 ends even a program that awaits `run()`, shortly after that has returned. nodemon sends
 * it only once, and would wait forever for a program that also has a server.
 */
import { type Clock, isSystemClock, systemClock } from "../time/clock.ts";
import { runLastActs } from "./last-acts.ts";
import {
  createSignalListeners,
  forgetOurs,
  hasOtherListeners,
  isAwaited,
  isLeaving,
  STOP_SIGNALS,
  type StopSignalName,
  TOGETHER_MS,
} from "./stop-signals.ts";

type StopCallback = (signal: StopSignalName) => Promise<void>;

/** How long a program may continue after a `run()` that SIGUSR2 has ended. */
const RESTART_GRACE_MS = 2_000;

/** The callbacks that stop the running workers and other components. */
const leaving = new Set<StopCallback>();
const listen = createSignalListeners("leaving");
let forgetSignals: (() => void) | undefined;
/** The arrival time of the signal that the `leaving` callbacks are handling. */
let heardAt: number | undefined;
/** When each signal was last handled by the program's own listener. */
const handledByProgramAt = new Map<StopSignalName, number>();

/**
 * Calls `leave` at the first stop signal, and ends the process once all such callbacks are done; a
 * later signal ends it at once. Returns a function that unregisters `leave`. On a simulated clock
 * nothing would ever finish, so signals keep their usual effect there.
 */
export function leaveAtSignals(clock: Clock, leave: StopCallback): () => void {
  if (!isSystemClock(clock)) return () => {};
  forgetSignals ??= listen((name) => void onSignal(name));
  leaving.add(leave);
  return () => {
    if (leaving.delete(leave) && leaving.size === 0 && heardAt === undefined) stopListening();
  };
}

/**
 * At the first signal, runs all callbacks and then ends the process. Signals within `TOGETHER_MS`
 * of the first count as the same one; a later one ends the process without waiting. `isAwaited`
 * tells whether the program awaits a `run()` of ours.
 */
async function onSignal(name: StopSignalName): Promise<void> {
  const now = systemClock.monotonic();
  if (hasOtherListeners(name)) return void handledByProgramAt.set(name, now);
  const isSecond = now - (heardAt ?? handledByProgramAt.get(name) ?? now) > TOGETHER_MS;
  // The CLI handles a second signal itself, so that it can exit with an exit code.
  if (isSecond) return isAwaited(name) ? undefined : endProcess(name);
  if (heardAt !== undefined) return;
  heardAt = now;
  const awaited = isAwaited(name);
  await Promise.allSettled([...leaving].map((leave) => leave(name)));
  stopListening();
  heardAt = undefined;
  // Another copy of etask in this process may still be busy: the last one to finish ends it.
  const endIfLast = () => {
    if (!isLeaving(name)) endProcess(name);
  };
  if (!awaited) endIfLast();
  else if (name === "SIGUSR2") systemClock.after(RESTART_GRACE_MS, endIfLast);
}

function stopListening(): void {
  forgetSignals?.();
  forgetSignals = undefined;
  handledByProgramAt.clear();
}

/**
 * Removes our listeners, runs the exit hooks, and sends the signal again for its default effect.
 */
function endProcess(name: StopSignalName): void {
  forgetOurs(name);
  if (!hasOtherListeners(name)) runLastActs();
  process.kill(process.pid, name);
  // The kernel shields process 1 from signals without a listener.
  if (process.pid === 1) process.exit(STOP_SIGNALS[name]);
  // `exit` hooks run in a later turn of the event loop, which an idle program would never reach.
  void systemClock.sleep(TOGETHER_MS);
}
