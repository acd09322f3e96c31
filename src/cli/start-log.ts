import type { Logger as Pino } from "pino";
import { logEvents } from "../base/events/event-log.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Output } from "./output.ts";
import type { WorkerLogLevel } from "./worker-log.ts";

/** Log levels, from most to least output. */
export const LOG_LEVELS: readonly WorkerLogLevel[] = ["debug", "info", "warn", "error", "silent"];

/**
 * Creates a log that receives the events of this process until it is disposed of. Loads the logging
 * library only here, because short commands do not need it. With `story`, a terminal also shows
 * what each task does.
 */
export async function startLog(
  output: Output,
  level: WorkerLogLevel,
  story?: { readonly clock: Clock },
): Promise<Pino & Disposable> {
  // Work continues when the log can no longer be written, because its reader or terminal is gone.
  output.needed = false;
  const { createWorkerLog, isPretty, loggerOf, logWithStory } = await import("./worker-log.ts");
  const log = createWorkerLog(output, level);
  const end = story && isPretty(output) ? logWithStory(log, story.clock) : logEvents(loggerOf(log));
  return Object.assign(log, { [Symbol.dispose]: end });
}
