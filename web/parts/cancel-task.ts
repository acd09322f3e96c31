import type { TaskRow } from "../../src/client/index.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { shortId } from "../ids.ts";
import { confirm, REASON } from "./confirm.tsx";

/** Cancels one task, after a question. */
export async function cancelTask(
  { id, name, state }: Pick<TaskRow, "id" | "name" | "state">,
  hasSteps: boolean,
): Promise<void> {
  const own = state === "running" ? "Its handler is asked to stop." : "It will not run.";
  await confirm({
    title: `Cancel ${name} ${shortId(id)}?`,
    text: hasSteps ? `${own} All its steps are stopped, and their undos run.` : own,
    field: REASON,
    yes: "Cancel task",
    no: "Don’t cancel",
    // A running task changes all the time, so the cancel does not depend on its revision.
    save: (reason) => actOrSay({ action: "cancel", tasks: [{ id }], reason }, "cancelled"),
  });
}
