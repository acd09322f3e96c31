/**
 * etask warns of mistakes in a handler, and of a stored value that loses its getters. Normally the
 * app's logger prints these warnings. `runHandler` has no app, so it prints them with this.
 */
import { logWithoutLogger } from "../base/events/event-log.ts";
import { listen } from "../base/events/events.ts";

const WARNINGS = ["etask:task:getters-lost", "etask:code:mistake"] as const;

/** Concurrent calls of `runHandler` each receive every event. This makes only one print it. */
let lastLogged: object | undefined;

/** Prints the warnings until the returned function is called. */
export function printHandlerWarnings(): () => void {
  const stops = WARNINGS.map((name) =>
    listen(name, (event) => {
      if (event !== lastLogged) logWithoutLogger(name, event);
      lastLogged = event;
    }),
  );
  return () => {
    for (const stop of stops) stop();
  };
}
