import type { TaskAnswer, UndosAnswer } from "../../src/client/index.ts";
import { messageOf, notice, working } from "../acting.ts";
import { ask } from "../answers.ts";
import { shortId } from "../ids.ts";
import { confirm, REASON } from "../parts/confirm.tsx";
import { client } from "../state.ts";

type Task = TaskAnswer["task"];

/** Ends a workflow without running its code, after showing the undos that this skips. */
export function cancelWithoutUndos(task: Task): Promise<void> {
  return confirmAndCancel(task).catch((error) => {
    notice.value = { text: messageOf(error), bad: true };
  });
}

async function confirmAndCancel({ id, name, parent }: Task): Promise<void> {
  const own = "It is cancelled at once, with all its steps. None of their undos or hooks start.";
  const above = "Its parent workflow sees a cancelled step, and may run its own undos.";
  await confirm({
    title: `End ${name} ${shortId(id)} without undos?`,
    text: parent ? `${own} ${above}` : own,
    details: <SkippedUndos id={id} of={await working(ask("undos", { id }))} />,
    field: REASON,
    yes: "End task",
    no: "Don’t end",
    isDangerous: true,
    save: (reason) => endTask(id, reason).then(() => undefined, messageOf),
  });
}

async function endTask(id: string, reason: string): Promise<void> {
  const input = { id, undo: false, ...(reason && { reason }) };
  const { outcome } = (await client.value.call("tasks.cancel", input)) as { outcome: string };
  notice.value = {
    text: outcome === "ended" ? "It had already ended." : "Cancelled without undos.",
  };
}

function SkippedUndos({ id, of }: { readonly id: string; readonly of: UndosAnswer }) {
  const { undos, partial } = of;
  if (undos.length === 0 && !partial) return <p>So far, it has no step to undo.</p>;
  return (
    <div class="plan">
      <p class="bad">
        <strong>These steps will not be undone:</strong>
      </p>
      <ul>
        {undos.map(({ task, step }) => (
          <li key={`${task} ${step}`}>
            {step}
            {task !== id && ` in ${shortId(task)}`}
          </li>
        ))}
        {partial && <li>and possibly more</li>}
      </ul>
    </div>
  );
}
