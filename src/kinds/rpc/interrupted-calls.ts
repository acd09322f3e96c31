/**
 * A method that is about to end its agent, for example by rebooting the node, announces that with
 * `call.endsAgent()`. Other calls that run on the same agent will then be interrupted. This file
 * warns about them, and tells the user how to prevent it.
 */
import { publish } from "../../base/events/events.ts";
import { firstFew } from "../../base/text/first-few.ts";
import type { ServedCall } from "./served-call.ts";

/**
 * Publishes the warning for the agent's log, and returns it as a line for the task's log. Returns
 * `undefined` if no other call is affected. `call` is the call that ends the agent, and `open` are
 * the agent's unfinished calls.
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

/**
 * Whether a call is about to run (`admitted`) or running (`begun`). Preemptible idle calls do not
 * count, because they expect interruptions and start again later.
 */
function wouldBeInterrupted({ state, request }: ServedCall): boolean {
  const isPreemptible = request.idle && request.preemptible;
  return (state === "admitted" || state === "begun") && !isPreemptible;
}
