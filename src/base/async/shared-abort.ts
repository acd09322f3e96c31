import { setMaxListeners } from "node:events";

/**
 * Creates an `AbortController` whose signal many callers listen to at once. With an ordinary one,
 * Node would warn of a leak at the eleventh listener.
 */
export function sharedAbort(): AbortController {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  return controller;
}
