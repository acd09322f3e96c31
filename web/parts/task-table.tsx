/** The rows of a list of tasks. The keys `j`, `k`, `x` and `r` work on them. */
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import type { TaskRow, TaskTab } from "../../src/client/index.ts";
import { shortId } from "../ids.ts";
import { useOwnKeys } from "../keys.ts";
import { shownStateOf } from "../shown-state.ts";
import { linkTo, may, past } from "../state.ts";
import { Bar, State, Table } from "./basics.tsx";
import { besideOnClick, openTask, showBeside } from "./beside.tsx";
import { Bulk, retryTasks } from "./bulk.tsx";
import type { StillRow } from "./still.tsx";
import { Tags } from "./tags.tsx";
import { Ago, durationText, Since } from "./time.tsx";

/** The id of the task whose row has the focus, or which is shown beside the list. */
function currentId(): string | undefined {
  return document.activeElement?.closest<HTMLElement>("[data-id]")?.dataset.id ?? openTask();
}

function isThere(row: StillRow): row is TaskRow {
  return row.state !== "removed";
}

/** A page of tasks with what can be done to them; `children` stand beside the buttons. */
export function TaskTable({
  rows,
  tab,
  filter,
  children,
}: {
  readonly rows: readonly StillRow[];
  readonly tab: TaskTab;
  readonly filter: object;
  readonly children: ComponentChildren;
}) {
  const chosen = useSignal<ReadonlySet<string>>(new Set());
  const there = rows.filter(isThere);
  const picked = there.filter(({ id }) => chosen.value.has(id));
  const withNode = rows.some(({ node, waitsForNode }) => node ?? waitsForNode);
  const acts =
    past.value === undefined &&
    (["cancel", "retry", "remove", "edit"] as const).some((right) => may(right));
  const choose = (id: string) => {
    const next = new Set(chosen.value);
    if (!next.delete(id)) next.add(id);
    chosen.value = next;
  };
  const chooseAll = () => {
    chosen.value = new Set(picked.length === there.length ? [] : there.map(({ id }) => id));
  };
  const current = () => there.filter(({ id }) => id === currentId());
  const move = (step: number) => {
    const at = rows.findIndex(({ id }) => id === currentId());
    const next = rows[at === -1 ? 0 : at + step];
    if (!next) return;
    document.querySelector<HTMLElement>(`[data-id="${CSS.escape(next.id)}"] a`)?.focus();
    if (openTask() !== undefined) showBeside(next.id);
  };
  useOwnKeys({
    j: () => move(1),
    k: () => move(-1),
    ...(acts && {
      x: () => {
        for (const { id } of current()) choose(id);
      },
      r: () => retryTasks(picked.length > 0 ? picked : current()),
    }),
  });
  return (
    <>
      <div class="above">
        {acts && <Bulk rows={rows.filter(isThere)} picked={picked} tab={tab} filter={filter} />}
        {children}
      </div>
      <Table
        label="Tasks"
        name="tasks"
        head={[
          ...(acts
            ? [
                <input
                  key="all"
                  type="checkbox"
                  aria-label="Select all on this page"
                  checked={there.length > 0 && picked.length === there.length}
                  onChange={chooseAll}
                />,
              ]
            : []),
          ...["State", "Task", "Id", "Queue", ...(withNode ? ["Node"] : [])],
          tab === "scheduled" ? "Due" : "When",
          "Duration",
          tab === "workflows" ? "Waiting for" : "Input or error",
        ]}
      >
        {rows.map((row) => (
          <Row
            key={row.id}
            of={row}
            tab={tab}
            withNode={withNode}
            isChosen={chosen.value.has(row.id)}
            choose={acts ? choose : undefined}
          />
        ))}
      </Table>
    </>
  );
}

function Row({
  of: row,
  tab,
  withNode,
  isChosen,
  choose,
}: {
  readonly of: StillRow;
  readonly tab: TaskTab;
  readonly withNode: boolean;
  readonly isChosen: boolean;
  readonly choose: ((id: string) => void) | undefined;
}) {
  const { id, name, attempt } = row;
  const isOpen = openTask() === id;
  const repeatsStep = tab === "workflows" && !row.paused;
  return (
    <tr
      data-id={id}
      class={isThere(row) ? (isChosen ? "chosen" : "") : "gone"}
      data-routine={row.routine}
      aria-current={isOpen ? "true" : undefined}
    >
      {choose && (
        <td class="pick">
          <input
            type="checkbox"
            aria-label={`Select ${id}`}
            checked={isChosen}
            disabled={!isThere(row)}
            onChange={() => choose(id)}
          />
        </td>
      )}
      <td class="is">
        <State of={isThere(row) ? shownStateOf(row) : "removed"} />{" "}
        {isThere(row) && row.cancelling && <span class="at-step">asked to stop</span>}
        {isThere(row) && row.abandoned && <span class="at-step">did not stop</span>}
        {row.finishedAt === undefined && row.shownPercent !== undefined && (
          <Bar percent={row.shownPercent} label={`Progress of ${id}`} />
        )}
        {isThere(row) && row.step && row.shownPercent === undefined && !repeatsStep && (
          <span class="at-step" title={row.step}>
            at {row.step}
          </span>
        )}
      </td>
      <td class="name" title={name}>
        <span>{row.label ?? name}</span>
        <Tags of={row.tags} />
      </td>
      <th scope="row" class="id">
        <a href={linkTo("task", id)} title={id} onClick={besideOnClick(id)}>
          {idText(row)}
        </a>
      </th>
      <td class="queue" title={row.queue}>
        <span>{row.queue}</span>
        {attempt > 1 && <span class="faint"> #{attempt}</span>}
      </td>
      {withNode && <NodeCell of={row} />}
      <td class="when">
        <Ago at={timeOf(row, tab)} />
      </td>
      <td class="duration">
        {row.activeSince && isThere(row) && <Since at={row.activeSince} />}
        {row.durationMs !== undefined && durationText(row.durationMs)}
      </td>
      <td class="cut" title={row.error ?? row.input}>
        <About of={row} tab={tab} />
      </td>
    </tr>
  );
}

/** The id of a labelled task begins with its queue, which has a column of its own. */
function idText({ id, label, queue }: StillRow): string {
  return shortId(label && id.startsWith(`${queue}.`) ? id.slice(queue.length + 1) : id);
}

function NodeCell({ of: { node, waitsForNode } }: { readonly of: StillRow }) {
  return (
    <td class="on">
      {waitsForNode && <span class="faint">waits for </span>}
      {node ? <a href={linkTo("node", node)}>{node}</a> : waitsForNode}
    </td>
  );
}

function About({ of: row, tab }: { readonly of: StillRow; readonly tab: TaskTab }) {
  if (tab === "workflows") return <>{row.waitsFor}</>;
  return row.error ? <span class="bad">{row.error}</span> : <code>{row.input}</code>;
}

/** When it is due, or else when it ended, started or was created. */
function timeOf(row: StillRow, tab: TaskTab): string | undefined {
  const { state, asleep, paused, dueAt, finishedAt, activeSince, createdAt } = row;
  const showsDue = state === "scheduled" && ((!asleep && !paused) || tab === "scheduled");
  return showsDue ? dueAt : (finishedAt ?? activeSince ?? createdAt);
}
