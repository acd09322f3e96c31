/** `runHandler` has no app, and so no logger for the warning about lost getters. */
import { logWithoutLogger } from "../base/events/event-log.ts";
import { listen } from "../base/events/events.ts";
import type { LostGetters } from "../base/events/lost-getters.ts";

/** Handlers that run at the same time all receive each event. */
let lastLogged: LostGetters | undefined;

/** Prints the warnings until the returned function is called. */
export function printGetterWarnings(): () => void {
  return listen("etask:task:getters-lost", (event) => {
    if (event !== lastLogged) logWithoutLogger("etask:task:getters-lost", event);
    lastLogged = event;
  });
}
