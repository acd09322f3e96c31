import { useEffect, useState } from "preact/hooks";
import type { TaskAnswer, TaskEdit } from "../../src/client/index.ts";
import { messageOf } from "../acting.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { ask } from "../answers.ts";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Draft, type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { COUNT } from "../parts/quantity-types.ts";
import { mayRetry } from "../parts/retry-plan.tsx";

type Task = TaskAnswer["task"];

/** Changes a waiting task, or retries an ended one with changes. */
export function Edit({
  of: { task, cut, inputRedacted = false },
  done,
}: {
  readonly of: TaskAnswer;
  readonly done: () => void;
}) {
  const [read, setRead] = useState<Task | string>("Loading…");
  // The page leaves out a large input.
  const needsRead = cut.input > 0 && !inputRedacted && !task.encrypted;
  useEffect(() => {
    if (!needsRead) return undefined;
    const stop = new AbortController();
    ask("payload", { id: task.id, part: "input" }, stop.signal).then(
      ({ value: input }) => setRead({ ...task, input }),
      // A form that is there already keeps what was typed.
      (error) =>
        stop.signal.aborted || setRead((was) => (typeof was === "string" ? messageOf(error) : was)),
    );
    return () => stop.abort();
  }, [needsRead, task.revision]);
  const whole = needsRead ? read : task;
  if (typeof whole === "string") return <p class="faint">{whole}</p>;
  return <EditForm of={whole} inputRedacted={inputRedacted} done={done} />;
}

/** The input of a job of `etask/bullmq`. Its data is the only part that is the user's to change. */
function jobOf({ labelField, input }: Task): { readonly data?: unknown } | undefined {
  return labelField === undefined ? undefined : Object(input);
}

function inputField(task: Task): Field {
  const job = jobOf(task);
  if (job) return { name: "data", label: "Data (JSON)", type: JSON_VALUE, value: job.data };
  // An input can be replaced, but not removed.
  const empty = task.input === undefined ? "none" : undefined;
  return { name: "input", label: "Input (JSON)", type: JSON_VALUE, value: task.input, empty };
}

function EditForm({
  of: task,
  inputRedacted,
  done,
}: {
  readonly of: Task;
  readonly inputRedacted: boolean;
  readonly done: () => void;
}) {
  const waits = task.state === "pending" || task.state === "scheduled";
  // Only a retry can replace a list of items.
  const keepsInput = inputRedacted || task.encrypted || (waits && task.collected);
  const fields: readonly Field[] = [
    ...(keepsInput ? [] : [inputField(task)]),
    { name: "queue", label: "Queue", type: TEXT, value: task.queue },
    { name: "priority", label: "Priority (0 to 9)", type: COUNT, value: task.priority },
  ];
  const save = async (_: Values, { changed, revision = task.revision }: Draft) => {
    if (waits && Object.keys(changed).length === 0) return "Nothing was changed.";
    const { data, ...others } = changed;
    const change: TaskEdit =
      "data" in changed ? { ...others, input: { ...jobOf(task), data } } : others;
    const consent = waits ? {} : await mayRetry(task, change).catch(messageOf);
    if (typeof consent !== "object") return consent ?? "It was not run again.";
    const request = { tasks: [{ id: task.id, revision }], change };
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
        isPinned
      />
    </>
  );
}
