/**
 * The signals by which the operating system, or whoever started this process, asks it to end.
 *
 * The first one asks the program to stop, a later one ends the process at once. Signals within
 * {@link SAME_SIGNAL_MS} count as one: a terminal sends SIGINT to the whole process group, and
 * `npm`, `npx` and `timeout` forward what we have received already.
 *
 * This file registers etask's listeners for them, and tells those from the program's own listeners,
 * so that etask does not interfere with a program that handles a signal itself.
 */
import { onAbort } from "../async/aborted.ts";
import type { Clock } from "../time/clock.ts";
import { listenFirst } from "./listen-first.ts";

/**
 * With the exit codes that shells use on Linux. SIGHUP comes when the terminal is closed, and
 * SIGUSR2 when nodemon restarts the program.
 */
export const STOP_SIGNALS = { SIGHUP: 129, SIGINT: 130, SIGUSR2: 140, SIGTERM: 143 } as const;

/** The name of a stop signal. */
export type StopSignalName = keyof typeof STOP_SIGNALS;

const NAMES = Object.keys(STOP_SIGNALS) as StopSignalName[];
/** Signals that are closer together count as one. */
export const SAME_SIGNAL_MS = 500;
/** The property that marks a listener as ours and holds its purpose, across copies of etask. */
const PURPOSE_TAG = Symbol.for("etask.stopSignalListener");

type Listener = (name: StopSignalName) => void;

/** The purpose of a listener that makes an awaited `run()` return. */
const FOR_AWAITED_RUN = true;
/** The purpose of the listener of `stop-at-signals.ts`, which stops what nobody awaits. */
export const FOR_BACKGROUND = "leaving";
/** Other copies of etask in the process read these values, so they must not change. */
type Purpose = typeof FOR_AWAITED_RUN | typeof FOR_BACKGROUND;

const observers = new Set<Listener>();

/**
 * Calls `observe` when one of our listeners gets a signal that asks the program to stop, even if
 * the program handles it itself. Adds no listener. Returns a function that unregisters `observe`.
 */
export function whenAskedToStop(observe: Listener): () => void {
  observers.add(observe);
  return () => void observers.delete(observe);
}

/**
 * Creates a group of listeners for all stop signals. The returned function adds a listener, and
 * returns a function that removes it. The group uses a single listener on `process`, because Node
 * warns of a leak at the eleventh.
 */
export function createListenerGroup(purpose: Purpose): (listener: Listener) => () => void {
  const listeners = new Set<Listener>();
  const dispatch: Listener = (name) => {
    // A program that listens to SIGUSR2 has given it another meaning, so it is no signal of ours.
    if (name === "SIGUSR2" && hasOtherListeners(name)) return;
    if (!isReload(name)) {
      releaseClusterChannel();
      for (const observe of [...observers]) observe(name);
    }
    for (const listener of [...listeners]) listener(name);
  };
  Object.defineProperty(dispatch, PURPOSE_TAG, { value: purpose });
  let removers: readonly (() => void)[] = [];
  return (listener) => {
    if (listeners.size === 0) removers = NAMES.map((name) => listenFirst(name, dispatch));
    listeners.add(listener);
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) for (const off of removers) off();
    };
  };
}

const addRunListener = createListenerGroup(FOR_AWAITED_RUN);

/**
 * Calls `onFirst` at the first signal. Returns a function that stops listening.
 *
 * With `onSecond`, the caller handles later signals too. Without it, the program keeps its usual
 * behaviour: a later signal ends it as if nobody listened, and a SIGHUP to which it listens itself
 * (usually to reload its settings) is ignored here.
 */
export function onStopSignal(clock: Clock, onFirst: Listener, onSecond?: Listener): () => void {
  let firstSignalAt: number | undefined;
  const stopListeningSoon = () => void clock.after(SAME_SIGNAL_MS, stopListening);
  const stopListening = addRunListener((name) => {
    if (firstSignalAt !== undefined) {
      if (clock.monotonic() - firstSignalAt > SAME_SIGNAL_MS) onSecond?.(name);
      return;
    }
    if (!onSecond && isReload(name)) return;
    firstSignalAt = clock.monotonic();
    onFirst(name);
    if (!onSecond) stopListeningSoon();
  });
  return () => {
    // A repeat of the same signal may arrive after the program has stopped, and must be caught.
    if (firstSignalAt === undefined) stopListening();
    else stopListeningSoon();
  };
}

/** Calls `stop` at the first stop signal, and when `signal` aborts, while `act` is running. */
export async function stoppedBySignals(
  clock: Clock,
  stop: () => void,
  signal: AbortSignal | undefined,
  act: () => Promise<void>,
): Promise<void> {
  const stopListening = onStopSignal(clock, stop);
  const stopWatchingAbort = signal && onAbort(signal, stop);
  try {
    await act();
  } finally {
    stopListening();
    stopWatchingAbort?.();
  }
}

/** Whether the signal is a SIGHUP that the program handles itself, as to reload its settings. */
function isReload(name: StopSignalName): boolean {
  return name === "SIGHUP" && hasOtherListeners(name);
}

/**
 * Lets a worker process of `node:cluster`, as under pm2, end once it has nothing left to do. The
 * channel to its primary would keep it alive. Messages still pass in both directions.
 */
function releaseClusterChannel(): void {
  if (!process.channel) return;
  // Node's types have this member only on the module's default export.
  const cluster = process.getBuiltinModule("node:cluster") as { isWorker?: boolean };
  if (cluster.isWorker) process.channel.unref();
}

/** Whether the program itself listens to the signal. */
export function hasOtherListeners(name: StopSignalName): boolean {
  const foreign = purposesOf(name).filter((purpose) => purpose === undefined);
  return foreign.length > countSignalExitListeners();
}

/** Whether the program waits for something of ours that ends at the signal. */
export function isRunAwaited(name: StopSignalName): boolean {
  return purposesOf(name).includes(FOR_AWAITED_RUN);
}

/** Whether any copy of etask still has background work to stop at the signal. */
export function hasBackgroundListener(name: StopSignalName): boolean {
  return purposesOf(name).includes(FOR_BACKGROUND);
}

/** Removes all our listeners for the signal. */
export function removeEtaskListeners(name: StopSignalName): void {
  for (const listener of process.listeners(name))
    if (PURPOSE_TAG in listener) process.off(name, listener);
}

function purposesOf(name: StopSignalName): readonly (Purpose | undefined)[] {
  return process
    .listeners(name)
    .map((listener) => (listener as { [PURPOSE_TAG]?: Purpose })[PURPOSE_TAG]);
}

/**
 * Number of listeners that belong to the package `signal-exit`, a dependency of many others. They
 * do not keep a process alive: if nobody else listens, they send the signal again. Each version
 * keeps its own counter where the other versions can see it.
 */
function countSignalExitListeners(): number {
  const { __signal_exit_emitter__: version3 } = process as { __signal_exit_emitter__?: Emitter };
  const version4 = (globalThis as Record<symbol, Emitter | undefined>)[EXIT_HOOKS];
  return (version3?.count ?? 0) + (version4?.count ?? 0);
}

type Emitter = { readonly count?: number };

const EXIT_HOOKS = Symbol.for("signal-exit emitter");
