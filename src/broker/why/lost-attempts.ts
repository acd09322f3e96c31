import { firstFew } from "../../base/text/first-few.ts";
import type { TaskView } from "../../task/read/view.ts";
import { type WhyReason, withDetails } from "./reason.ts";

/** Adds the recorded attempts that have lost their workers, which explains the later ones. */
export function withLostAttempts(reason: WhyReason, { attempts }: TaskView): WhyReason {
  const lost = attempts.filter(({ outcome }) => outcome === "worker-lost");
  const [first, second] = lost;
  if (!first) return reason;
  const numbers = lost.map(({ attempt }) => String(attempt));
  const text = second
    ? `Attempts ${firstFew(numbers, 5)} were interrupted, because their workers were lost`
    : `Attempt ${first.attempt} was interrupted, because its worker ${first.worker} was lost`;
  return withDetails(reason, [text]);
}
