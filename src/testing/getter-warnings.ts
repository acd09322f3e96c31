/**
 * etask warns if a stored value loses getters, as the instance of a class does in JSON. Normally
 * the app's logger prints that warning. `runHandler` has no app, so it prints the warning with
 * this.
 */
import { logWithoutLogger } from "../base/events/event-log.ts";
import { listen } from "../base/events/events.ts";
import type { LostGetters } from "../base/events/lost-getters.ts";

/** Concurrent calls of `runHandler` each receive every event. This makes only one print it. */
let lastLogged: LostGetters | undefined;

/** Prints the warnings until the returned function is called. */
export function printGetterWarnings(): () => void {
  return listen("etask:task:getters-lost", (event) => {
    if (event !== lastLogged) logWithoutLogger("etask:task:getters-lost", event);
    lastLogged = event;
  });
}
