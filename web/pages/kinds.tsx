import { actOrSay } from "../acting.ts";
import { useAnswer } from "../answers.ts";
import { Answer, CommandTemplate, Heading, Table } from "../parts/basics.tsx";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { durationText } from "../parts/time.tsx";
import { Work } from "../parts/work.tsx";
import { linkTo, may, past, session } from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** All kinds of tasks with their statistics for the last hour. */
export function KindsPage() {
  const kinds = useAnswer("kinds", {});
  return (
    <>
      <Heading>Task types</Heading>
      <Answer
        of={kinds}
        isEmpty={({ rows }) => rows.length === 0}
        empty="No worker has registered any task types, and no task has run in the last hour."
      >
        {({ rows }) => (
          <>
            <p class="faint">
              The last hour. Times are given as median / 95th percentile, to within a factor of 2.5.
            </p>
            <Table
              label="Task types, in the last hour"
              head={[
                "Task",
                "Succeeded",
                "Failed",
                "Retried",
                "Wait time",
                "Run time",
                "Total time",
                "Workers",
              ]}
            >
              {rows.map((kind) => (
                <tr key={kind.name}>
                  <th scope="row">
                    <a href={linkTo("kind", kind.name)}>{kind.name}</a>
                  </th>
                  <td class="number">{kind.succeeded.toLocaleString("en")}</td>
                  <td class={`number ${kind.failed > 0 ? "bad" : ""}`}>
                    {kind.failed.toLocaleString("en")}
                  </td>
                  <td class="number">{kind.retried.toLocaleString("en")}</td>
                  <td>
                    <Times of={kind.wait} />
                  </td>
                  <td>
                    <Times of={kind.run} />
                  </td>
                  <td>
                    <Times of={kind.lasted} />
                  </td>
                  <td class="number">{kind.workers}</td>
                </tr>
              ))}
            </Table>
          </>
        )}
      </Answer>
    </>
  );
}

/** The shortest and the longest times are known only as bounds. */
function quantileText(seconds: number): string {
  if (seconds <= 0.005) return "≤ 5 ms";
  return `${seconds === 7_200 ? "> " : ""}${durationText(seconds * 1_000)}`;
}

/** The median and the 95th percentile. */
function Times({ of }: { readonly of: readonly [number, number] | undefined }) {
  if (!of) return <span class="faint">–</span>;
  const [half, most] = of.map(quantileText);
  return (
    <span title="median and 95th percentile">
      {half} <span class="faint">/ {most}</span>
    </span>
  );
}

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

/** Without the task's definition, the server does not know its queue, so the form asks for it. */
function Enqueue({ name, isKnown }: { readonly name: string; readonly isKnown: boolean }) {
  const label = `Input (JSON${isKnown ? ", checked before it is enqueued" : ""})`;
  const fields: readonly Field[] = [
    { name: "input", label, type: JSON_VALUE, empty: "none" },
    ...(isKnown ? [] : [{ name: "queue", label: "Into queue", type: TEXT }]),
    { name: "tags", label: 'Tags (JSON, such as ["order:A-19"])', type: JSON_VALUE, empty: "none" },
  ];
  const save = (values: Values) => actOrSay({ action: "enqueue", name, ...values }, "enqueued");
  return (
    <details class="edit">
      <summary>Enqueue a task</summary>
      {!isKnown && (
        <p class="note warn">
          This dashboard does not have the definition of {name}, so the task will not get the queue
          or the limits set there, and its input is not checked. To apply them, run{" "}
          <CommandTemplate text="etask dashboard --app FILE" />
        </p>
      )}
      <FieldForm id="enqueue" fields={fields} yes="Enqueue" save={save} />
    </details>
  );
}
