/**
 * Publishes and subscribes to etask's events, with types. Each event name is a channel of
 * `node:diagnostics_channel`; `event-payloads.ts` lists the names and their fields.
 */

import { type Channel, channel } from "node:diagnostics_channel";
import type { Events } from "./event-payloads.ts";
import { LOG_LINES } from "./event-texts.ts";
import { outside } from "./outside.ts";

/**
 * The channels of all events (`LOG_LINES` has a key for each). Node holds a channel only weakly, so
 * they are referenced here for the life of the process.
 */
const CHANNELS: ReadonlyMap<string, Channel> = new Map(
  Object.keys(LOG_LINES).map((name) => [name, channel(name)]),
);

/** Calls `callback` with each event of this name, until the returned function is called. */
export function listen<Name extends keyof Events>(
  name: Name,
  callback: (event: Events[Name]) => void,
): () => void {
  const source = channel(name);
  const listener = (event: unknown) => callback(event as Events[Name]);
  source.subscribe(listener);
  return () => {
    source.unsubscribe(listener);
  };
}

/** Whether an event has subscribers. Ask before you collect details that cost reads. */
export function hasListeners(name: keyof Events): boolean {
  return CHANNELS.get(name)?.hasSubscribers === true;
}

/** Publishes one event, outside of any async context; costs nothing without subscribers. */
export function publish<Name extends keyof Events>(name: Name, event: Events[Name]): void {
  const target = CHANNELS.get(name);
  if (target?.hasSubscribers) outside(() => target.publish(event));
}
