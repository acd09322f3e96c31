/**
 * Exit hooks, for work that must happen just before the process ends.
 *
 * The event loop has stopped by then, so a hook cannot await anything. Instead it hands its work to
 * another thread, and returns functions that block until that work is done. All hooks are started
 * first, and then they get one second in total to finish.
 */
import { systemClock } from "../time/clock.ts";

/** Blocks until something that another thread does is done, but for `ms` at most. */
export type ExitWait = (ms: number) => void;

/**
 * A hook. `code` is the exit code, or `undefined` if a signal ends the process. The hook must not
 * block; it returns what to wait for.
 */
type ExitHook = (code: number | undefined) => readonly ExitWait[];

/** Longest delay of the end of the process, by all hooks together. */
const EXIT_HOOKS_MS = 1_000;

const hooks = new Set<ExitHook>();

/**
 * Calls `hook` when the process exits, and just before `stop-at-signals.ts` ends it with a signal.
 * Hooks run in the order of their registration. Returns a function that unregisters `hook`.
 */
export function beforeProcessEnds(hook: ExitHook): () => void {
  // Prepended, because the embedded store refuses writes once its own exit listener has run.
  if (hooks.size === 0) process.prependListener("exit", runExitHooks);
  hooks.add(hook);
  return () => {
    if (hooks.delete(hook) && hooks.size === 0) process.off("exit", runExitHooks);
  };
}

/** Runs the hooks. It starts all before it waits for any, so a hanging one delays no other. */
export function runExitHooks(code?: number): void {
  const until = systemClock.monotonic() + EXIT_HOOKS_MS;
  const waits = [...hooks].flatMap((hook) => hook(code));
  for (const wait of waits) wait(Math.max(0, until - systemClock.monotonic()));
}
