import { actOrSay } from "../acting-in-forms.ts";
import { CommandTemplate, Heading } from "../parts/basics.tsx";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { Work } from "../parts/work.tsx";
import { may, past, session } from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** One kind of task: its last hour, its tasks, and a form to enqueue one. */
export function KindPage({ name }: { readonly name: string }) {
  const known = session.value?.tasks.includes(name) ?? false;
  return (
    <>
      <Heading>{name}</Heading>
      <Work name={name} />
      {may("enqueue") && past.value === undefined && <Enqueue name={name} isKnown={known} />}
      <Tasks name={name} />
    </>
  );
}

/** Without the task's definition, the server needs a queue if no worker has the task either. */
function Enqueue({ name, isKnown }: { readonly name: string; readonly isKnown: boolean }) {
  const label = `Input (JSON${isKnown ? ", checked before it is enqueued" : ""})`;
  const fields: readonly Field[] = [
    { name: "input", label, type: JSON_VALUE, empty: "none" },
    ...(isKnown
      ? []
      : [{ name: "queue", label: "Into queue", type: TEXT, empty: "that of its workers" }]),
    { name: "tags", label: 'Tags (JSON, such as ["order:A-19"])', type: JSON_VALUE, empty: "none" },
  ];
  const save = (values: Values) => actOrSay({ action: "enqueue", name, ...values }, "enqueued");
  return (
    <details class="edit">
      <summary>Enqueue a task</summary>
      {!isKnown && (
        <p class="note warn">
          This dashboard does not have the definition of {name}, so its input is not checked. If no
          worker has that definition either, enter a queue. To check the input, run{" "}
          <CommandTemplate text="etask dashboard --app FILE" />
        </p>
      )}
      <FieldForm id="enqueue" fields={fields} yes="Enqueue" save={save} />
    </details>
  );
}
