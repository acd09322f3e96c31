/** The end of a task's page: what is looked up now and then. */
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import type { HistoryAnswer, TaskAnswer } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { ask } from "../answers.ts";
import { Facts } from "../parts/facts.tsx";
import { Ago, Clock } from "../parts/time.tsx";
import { linkTo } from "../state.ts";

type Task = TaskAnswer["task"];
type HistoryRow = HistoryAnswer["rows"][number];

/** The changes of the last minutes, loaded on demand. */
export function History({ of: { id, revision } }: { readonly of: Task }) {
  const isOpen = useSignal(false);
  const found = useSignal<HistoryAnswer | undefined>(undefined);
  useEffect(() => {
    if (!isOpen.value) return;
    ask("history", { id }).then(
      (answer) => {
        found.value = answer;
      },
      (error: Error) => {
        notice.value = { text: error.message, bad: true };
      },
    );
  }, [id, isOpen.value, revision]);
  return (
    <details
      onToggle={({ currentTarget }) => {
        isOpen.value = currentTarget.open;
      }}
    >
      <summary>History</summary>
      {found.value && (
        <ol class="history">
          {!found.value.complete && <li class="faint">Earlier changes are no longer available.</li>}
          {found.value.rows.flatMap(shownRow).map(({ revision: at, at: time, changed }) => (
            <li key={at}>
              <a href={linkTo("task", id, { at: String(at) })} title={`as of revision ${at}`}>
                {time ? <Clock at={time} /> : `revision ${at}`}
              </a>{" "}
              {Object.entries(changed)
                .filter(([, value]) => value !== null)
                .map(([name, value]) => `${name} ${value}`)
                .join(", ") || "no longer due"}
            </li>
          ))}
        </ol>
      )}
    </details>
  );
}

/** A change in the page's words, without a percentage that nobody has reported. */
function shownRow(row: HistoryRow): HistoryRow[] {
  const { progress, ...others } = row.changed;
  const isReported = progress !== undefined && !row.isEstimate && others.state !== "succeeded";
  const changed = {
    ...(isReported ? row.changed : others),
    ...(row.shownState && { state: row.shownState }),
  };
  return Object.keys(changed).length > 0 ? [{ ...row, changed }] : [];
}

/** The times and settings of a task. */
export function Details({
  of: task,
  started = task.firstStartedAt ?? task.startedAt,
}: {
  readonly of: Task;
  readonly started: string | undefined;
}) {
  const facts = {
    created: task.createdAt && <Ago at={task.createdAt} />,
    started: started && <Ago at={started} />,
    finished: task.finishedAt && <Ago at={task.finishedAt} />,
    due: task.dueAt && <Ago at={task.dueAt} />,
    expires: task.expiresAt && <Ago at={task.expiresAt} />,
    deadline: task.deadlineAt && <Ago at={task.deadlineAt} />,
    priority: task.priority,
    schedule: task.schedule && (
      <a href={linkTo("schedule", task.schedule.name)}>{task.schedule.name}</a>
    ),
    "unique key": task.unique,
    "items of": task.collected?.key,
    replaces: task.replaces && <a href={linkTo("task", task.replaces)}>{task.replaces}</a>,
    generation: task.generation > 1 ? task.generation : undefined,
    snoozed: task.snoozed > 0 ? counted(task.snoozed) : undefined,
    headers: Object.keys(task.headers).length > 0 ? JSON.stringify(task.headers) : undefined,
    revision: task.revision,
  };
  return (
    <section aria-labelledby="details">
      <h2 id="details">Details</h2>
      <Facts of={facts} />
    </section>
  );
}

function counted(times: number): string {
  return times === 1 ? "once" : `${times} times`;
}
