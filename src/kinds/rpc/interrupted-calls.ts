/** Warns when a method announces a reboot that will interrupt other calls on the same agent. */
import { publish } from "../../base/events/events.ts";
import { firstFew } from "../../base/text/first-few.ts";
import type { ServedCall } from "./served-call.ts";

/** Publishes the warning, and returns it for the log of `call`. `undefined` if none is needed. */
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

/** Preemptible calls do not count, because they expect interruptions and start again later. */
function wouldBeInterrupted({ state, isPreemptible }: ServedCall): boolean {
  return (state === "admitted" || state === "begun") && !isPreemptible;
}
