import type { TaskRow } from "../../src/client/index.ts";
import { confirm } from "./confirm.tsx";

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

/** Asks before a task that has succeeded runs again. Resolves to whether it may. */
export async function mayRepeat({
  name,
  state,
}: Pick<TaskRow, "name" | "state">): Promise<boolean> {
  const text = repeatText([state]);
  if (text === "") return true;
  return (await confirm({ title: `Run ${name} again?`, text, yes: "Run again" })) !== undefined;
}
