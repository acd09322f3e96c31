/**
 * Warns a caller who passes options to `group()`. It takes none, but plain JavaScript does not
 * prevent a second argument, which would otherwise be ignored silently.
 */

import { logWithoutLogger } from "../base/events/event-log.ts";
import { publish } from "../base/events/events.ts";
import { isFirstWarning } from "../base/first-warning.ts";
import { CANVAS } from "../base/values/canvas-names.ts";

const OPTIONS_MAX = 100;

/** Warns of each option, once in a process. */
export function warnOfGroupOptions(options: unknown): void {
  if (typeof options !== "object" || options === null) return;
  for (const [option, value] of Object.entries(options).slice(0, OPTIONS_MAX)) {
    if (value === undefined || !isFirstWarning(`group ${option}`)) continue;
    const warning =
      `group() ignores the option ${option}. Set task options with group(parts).derive(options). ` +
      "One failed part cancels the others; to let all finish, use Promise.allSettled in a workflow";
    const event = { name: CANVAS, option, warning };
    publish("etask:task:option-ignored", event);
    // Groups are usually made before an app has set up its logger.
    logWithoutLogger("etask:task:option-ignored", event);
  }
}
