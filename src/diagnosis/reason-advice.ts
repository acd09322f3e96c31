import type { AdvisedStep } from "../broker/why/advised-step.ts";
import type { WhyReason } from "../broker/why/reason.ts";
import { type AdviceFields, advise } from "./finding.ts";

/** The advice of a finding that a reason explains: its own next step, or else `fallback`. */
export function adviceOfReason(reason: WhyReason, fallback?: AdvisedStep): AdviceFields {
  const { hint, caution, remedy } = reason;
  if (hint === undefined) return advise(fallback, reason);
  const advice = [caution, hint, remedy && `Run: ${remedy}`].filter(Boolean).join(" ");
  return { ...advise(undefined, reason), advice, hint, ...(caution && { caution }) };
}
