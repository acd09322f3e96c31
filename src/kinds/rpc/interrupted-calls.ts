/** The warning that a method ends its agent in the middle of other calls. */
import { publish } from "../../base/events/events.ts";
import { firstFew } from "../../base/text/first-few.ts";
import type { ServedCall } from "./served-call.ts";

/**
 * Warns in the agent's log if other calls have a slot beside `call`, and returns the line for the
 * task's log. `undefined` if there are none.
 */
export function warnOfInterruption(
  agent: string,
  call: ServedCall,
  open: readonly ServedCall[],
): string | undefined {
  const others = open.filter((other) => other !== call && wouldBeInterrupted(other));
  if (others.length === 0) return undefined;
  const { task: id, method } = call.request;
  const methods = firstFew([...new Set(others.map(({ request }) => request.method))]);
  const message =
    `${method} ends agent ${agent} while it runs other calls: ${methods}. To make it wait for ` +
    'them, give these tasks the same limit: { across: "node-work", key: ({ node }) => node, ' +
    "running: 1 }, or set callsMax: 1 on the agent.";
  publish("etask:agent:interrupting", { agent, id, running: others.length, message });
  return `etask: ${message}`;
}

/** A preempted call is meant to be interrupted, and starts again later. */
function wouldBeInterrupted({ state, request }: ServedCall): boolean {
  const isPreemptible = request.idle && request.preemptible;
  return (state === "admitted" || state === "begun") && !isPreemptible;
}
