/** The button that does what the command of a finding does. */
import type { Concern, Right } from "../../src/client/index.ts";
import { messageOf, notice } from "../acting.ts";
import { may, past } from "../state.ts";
import { withCaution } from "./confirm.tsx";

type Remedy = NonNullable<Concern["remedy"]>;

const BUTTONS: Readonly<Record<Remedy["action"], readonly [label: string, right: Right]>> = {
  retry: ["Retry", "retry"],
  retryMany: ["Retry all", "retry"],
  drainAgent: ["Drain", "pause"],
  resumeAgent: ["Resume", "pause"],
  resumeType: ["Resume", "pause"],
  resumeSchedule: ["Resume", "schedules"],
};

/** Only what can be taken back is highlighted. A retry has to wait for a fix, and may do harm. */
const REVERSIBLE: readonly Remedy["action"][] = [
  "drainAgent",
  "resumeAgent",
  "resumeType",
  "resumeSchedule",
];

/** The remedy of a concern, if the user may carry it out. */
export function allowedRemedy({ remedy }: Concern): Remedy | undefined {
  // A newer server may know more actions.
  const right = remedy && BUTTONS[remedy.action]?.[1];
  return right && may(right) && past.value === undefined ? remedy : undefined;
}

/** Opens the confirmation of a remedy. */
export function RemedyButton({
  of: remedy,
  caution,
}: {
  readonly of: Remedy;
  readonly caution?: string | undefined;
}) {
  const open = async () => {
    try {
      const { confirmRemedy } = await import("../pages/secondary.ts");
      await withCaution(caution, () => confirmRemedy(remedy));
    } catch (error) {
      notice.value = { text: messageOf(error), bad: true };
    }
  };
  return (
    <button type="button" class={REVERSIBLE.includes(remedy.action) ? "strong" : ""} onClick={open}>
      {BUTTONS[remedy.action][0]}
      {"agent" in remedy && ` ${remedy.agent}`}
    </button>
  );
}
