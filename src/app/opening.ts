/**
 * Opens an app that declares schedules, even if nobody awaits it. An app normally opens on first
 * use, but schedules are stored only when it opens, and that use may never come.
 *
 * With `await createApp(…)`, a failure is thrown, and the program decides what follows. Without
 * `await` there is nobody to throw to. So the failure is logged, and as long as it may be
 * temporary, opening is retried with a backoff. The pauses do not keep the process alive.
 */

import { Wakeup } from "../base/async/wakeup.ts";
import { isEtaskError } from "../base/errors.ts";
import { logEvents } from "../base/events/event-log.ts";
import { publish } from "../base/events/events.ts";
import { backoffMs } from "../base/time/backoff.ts";
import type { AppPlan } from "./app-options.ts";

const PAUSE_FIRST_MS = 250;
const PAUSE_MAX_MS = 10_000;

/**
 * Calls `open` in the next turn of the event loop, unless the app is awaited by then. Returns a
 * wrapper of `open` for the app's promise, through which it learns that the app is awaited.
 */
export function openForSchedules<App>(
  open: () => Promise<App>,
  plan: AppPlan,
  closed: AbortSignal,
): () => Promise<App> {
  let isAwaited = false;
  plan.clock.nextTurn(() => {
    if (!isAwaited) open().catch((error: unknown) => keepOpening(open, plan, closed, error));
  });
  return () => {
    isAwaited = true;
    return open();
  };
}

/**
 * Retries `open` after its `first` error, until it succeeds, fails permanently, or the app is
 * closed. Repeats of the same error code are logged once.
 */
async function keepOpening(
  open: () => Promise<unknown>,
  plan: AppPlan,
  closed: AbortSignal,
  first: unknown,
) {
  const { clock, random } = plan;
  let error = first;
  let reported: string | undefined;
  for (let failures = 0; ; failures += 1) {
    const code = isEtaskError(error) ? error.code : "";
    const retrying = mayBeTemporary(code) && !closed.aborted;
    if (!retrying || code !== reported) report(plan, error, retrying);
    if (!retrying) return;
    reported = code;
    await new Wakeup().waitFor(backoffMs(failures, PAUSE_FIRST_MS, PAUSE_MAX_MS, random), clock);
    if (closed.aborted) return;
    try {
      await open();
      return;
    } catch (next) {
      error = next;
    }
  }
}

/** Whether a retry may help. `INVALID_OPTIONS` here means a TLS file that may be mounted later. */
function mayBeTemporary(code: string): boolean {
  return code === "INVALID_OPTIONS" || (code.startsWith("STORE_") && code !== "STORE_CLOSED");
}

function report({ schedules, logger }: AppPlan, error: unknown, retrying: boolean): void {
  // Only an open app logs events, so attach the logger just for this one.
  const stopLogging = logger ? logEvents(logger) : undefined;
  const names = schedules.map(({ name }) => name);
  publish("etask:schedule:not-stored", { schedules: names, retrying, error });
  stopLogging?.();
}
