import type { TaskAnswer, TaskEdit } from "../../src/client/index.ts";
import { messageOf } from "../acting.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Draft, type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { COUNT } from "../parts/quantity-types.ts";
import { mayRetry } from "../parts/retry-plan.tsx";

type Task = TaskAnswer["task"];

/** Changes a waiting task, or retries an ended one with changes. */
export function Edit({
  of: task,
  inputRedacted,
  done,
}: {
  readonly of: Task;
  readonly inputRedacted: boolean;
  readonly done: () => void;
}) {
  const waits = task.state === "pending" || task.state === "scheduled";
  const input: Field = {
    ...{ name: "input", label: "Input (JSON)", type: JSON_VALUE, value: task.input },
    // An input can be replaced, but not removed.
    empty: task.input === undefined ? "none" : undefined,
  };
  const fields: readonly Field[] = [
    ...(inputRedacted || task.encrypted ? [] : [input]),
    { name: "queue", label: "Queue", type: TEXT, value: task.queue },
    { name: "priority", label: "Priority (0 to 9)", type: COUNT, value: task.priority },
  ];
  const save = async (_: Values, { changed, revision = task.revision }: Draft) => {
    if (waits && Object.keys(changed).length === 0) return "Nothing was changed.";
    const consent = waits ? {} : await mayRetry(task, changed).catch(messageOf);
    if (typeof consent !== "object") return consent ?? "It was not run again.";
    const request = { tasks: [{ id: task.id, revision }], change: changed as TaskEdit };
    const refusal = await actOrSay(
      { action: waits ? "edit" : "retry", ...request, ...consent },
      waits ? "changed" : "retried",
    );
    if (refusal === undefined) done();
    return refusal;
  };
  return (
    <>
      {inputRedacted && (
        <p class="faint">Parts of the input are hidden from you, so you cannot edit it here.</p>
      )}
      <FieldForm
        fields={fields}
        yes={waits ? "Save" : "Retry"}
        save={save}
        revision={task.revision}
      />
    </>
  );
}
