import type { TaskRow } from "../../src/client/index.ts";

/** What to say before tasks run again although they have succeeded; empty if none has. */
export function repeatText(states: readonly (TaskRow["state"] | "removed")[]): string {
  const done = states.filter((state) => state === "succeeded").length;
  if (done === 0) return "";
  const which = states.length === 1 ? "It has" : `${done} of them ${done === 1 ? "has" : "have"}`;
  return (
    `${which} already succeeded. The handler's side effects, such as a payment, will ` +
    "happen again."
  );
}
