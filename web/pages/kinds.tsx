import { byWhom } from "../../src/base/text/by-whom.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { useAnswer } from "../answers.ts";
import { CommandTemplate, Heading } from "../parts/basics.tsx";
import { confirm, REASON } from "../parts/confirm.tsx";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { PauseButtons } from "../parts/pause-buttons.tsx";
import { resume } from "../parts/resume.ts";
import { Ago } from "../parts/time.tsx";
import { Work } from "../parts/work.tsx";
import { may, past, session } from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** One kind of task: its pause, its last hour, its tasks, and a form to enqueue one. */
export function KindPage({ name }: { readonly name: string }) {
  const known = session.value?.tasks.includes(name) ?? false;
  const rows = useAnswer("kinds", {}).answer?.rows;
  const paused = rows?.find((row) => row.name === name)?.paused;
  const mayPause = rows && may("pause") && past.value === undefined;
  return (
    <>
      <Heading aside={mayPause && <TypeActions name={name} isPaused={paused !== undefined} />}>
        {name}
      </Heading>
      {paused && (
        <p class="note warn">
          Paused <Ago at={paused.at} />
          {byWhom(paused)}. Its tasks wait in their queues, and their deadlines keep counting.
        </p>
      )}
      <Work name={name} />
      {may("enqueue") && past.value === undefined && <Enqueue name={name} isKnown={known} />}
      <Tasks name={name} />
    </>
  );
}

function TypeActions({ name, isPaused }: { readonly name: string; readonly isPaused: boolean }) {
  const pause = () =>
    confirm({
      title: `Pause ${name}?`,
      text: "No new tasks of this type will start, in any queue. Running tasks continue, and deadlines keep counting.",
      yes: "Pause",
      field: REASON,
      save: (reason) => actOrSay({ action: "pauseType", name, reason }, "is paused"),
    });
  return (
    <div class="actions">
      <PauseButtons isPaused={isPaused} pause={pause} resume={() => resume({ name })} />
    </div>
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
