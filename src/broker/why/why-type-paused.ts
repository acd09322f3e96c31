/** Words the reason `type-paused` of `why`. */

import { byWhom } from "../../base/text/by-whom.ts";
import { ageText } from "../../base/time/duration.ts";
import type { TypeHold } from "../queues/paused-tasks.ts";
import { CHANGES } from "./changes.ts";
import { because, type WhyReason, withDetails } from "./reason.ts";

/** Says who paused the type and why, and what that has to do with a task of another type. */
export function whyTypePaused({ name, pause, behind }: TypeHold, now: number): WhyReason {
  const text = `Task type ${name} was paused ${ageText(now - pause.at)} ago${byWhom(pause)}`;
  const reason: WhyReason = {
    ...because("type-paused", text, CHANGES.resumeType(name)),
    subject: { kind: "type", name },
  };
  if (!behind) return reason;
  const rule = behind.limit ? `under the limit ${behind.limit}` : "in a queue with strict order";
  return withDetails(reason, [`Its task ${behind.id} comes first ${rule}`]);
}
