import type { Logger as Pino } from "pino";
import { logEvents } from "../base/events/event-log.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Output } from "./output.ts";
import type { WorkerLogLevel } from "./worker-log.ts";

/** Log levels, from most to least output. */
export const LOG_LEVELS: readonly WorkerLogLevel[] = ["debug", "info", "warn", "error", "silent"];

/**
 * Creates the log of a long-running command, and writes this process's events to it until it is
 * disposed of. The logging library is loaded only here, because short commands do not need it. With
 * `timeline`, which `etask worker --watch` passes, a terminal shows a line for each thing that a
 * task does.
 */
export async function startLog(
  output: Output,
  level: WorkerLogLevel,
  timeline?: { readonly clock: Clock },
): Promise<Pino & Disposable> {
  // Keep the process running even if its output breaks, as when the terminal is closed.
  output.needed = false;
  const { createWorkerLog, isPretty, loggerOf, logWithTimeline } = await import("./worker-log.ts");
  const log = createWorkerLog(output, level);
  const end =
    timeline && isPretty(output) ? logWithTimeline(log, timeline.clock) : logEvents(loggerOf(log));
  return Object.assign(log, { [Symbol.dispose]: end });
}
