/**
 * For programs that start something of ours and then wait for something else: at SIGTERM, SIGINT or
 * SIGHUP, what they started may stop cleanly, and then the signal ends the process as it would have
 * without us.
 *
 * A program with its own listener for the signal decides alone; nothing here runs. One that waits
 * for a `run()` of ours goes on after it, so its process is not ended either. If the program's
 * listener was for one signal only, the same signal later counts as the second one.
 */
import type { Clock } from "./clock.ts";
import { isSystemClock, systemClock } from "./clock.ts";
import {
  createSignalListeners,
  forgetOurs,
  isAwaited,
  isHeardByOthers,
  isLeaving,
  STOP_SIGNALS,
  type StopSignalName,
  TOGETHER_MS,
} from "./stop-signals.ts";

type Leave = (signal: StopSignalName) => Promise<void>;

const leaving = new Set<Leave>();
const lastActs = new Set<() => void>();
const listen = createSignalListeners("leaving");
let forgetSignals: (() => void) | undefined;
/** When the signal came that `leaving` is busy with. */
let heardAt: number | undefined;
/** When each signal was last left to the program. */
const passedAt = new Map<StopSignalName, number>();

/**
 * Calls `leave` at the first stop signal, and ends the process once all such callbacks are done; a
 * later signal ends it at once. Returns a function that takes this back. On a simulated clock
 * nothing would ever finish, so signals keep their usual effect there.
 */
export function leaveAtSignals(clock: Clock, leave: Leave): () => void {
  if (!isSystemClock(clock)) return () => {};
  forgetSignals ??= listen((name) => void onSignal(name));
  leaving.add(leave);
  return () => {
    if (leaving.delete(leave) && leaving.size === 0 && heardAt === undefined) forget();
  };
}

/**
 * Calls `act` when the process exits, and when a signal is about to end it here. Returns a function
 * that takes this back.
 */
export function beforeProcessEnds(act: () => void): () => void {
  // Goes first, because the embedded store refuses writes after its own listener.
  if (lastActs.size === 0) process.prependListener("exit", runLastActs);
  lastActs.add(act);
  return () => {
    if (lastActs.delete(act) && lastActs.size === 0) process.off("exit", runLastActs);
  };
}

function runLastActs(): void {
  for (const act of lastActs) act();
}

async function onSignal(name: StopSignalName): Promise<void> {
  const now = systemClock.monotonic();
  if (isHeardByOthers(name)) return void passedAt.set(name, now);
  const isSecond = now - (heardAt ?? passedAt.get(name) ?? now) > TOGETHER_MS;
  // The command listens for a second signal itself, to end with an exit code.
  if (isSecond) return isAwaited(name) ? undefined : end(name);
  if (heardAt !== undefined) return;
  heardAt = now;
  const awaited = isAwaited(name);
  await Promise.allSettled([...leaving].map((leave) => leave(name)));
  forget();
  heardAt = undefined;
  // Another copy of etask in this process may still be busy: the last one to finish ends it.
  if (!awaited && !isLeaving(name)) end(name);
}

function forget(): void {
  forgetSignals?.();
  forgetSignals = undefined;
  passedAt.clear();
}

/** Gives the signal its default effect. */
function end(name: StopSignalName): void {
  forgetOurs(name);
  if (!isHeardByOthers(name)) runLastActs();
  process.kill(process.pid, name);
  // The kernel shields process 1 from signals without a listener.
  if (process.pid === 1) process.exit(STOP_SIGNALS[name]);
  // `exit` hooks run in a later turn, which a program with nothing left to do would never reach.
  void systemClock.sleep(TOGETHER_MS);
}
