import type { Overview, QueueList } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Heading, Table } from "../parts/basics.tsx";
import { useStill } from "../parts/still.tsx";
import { Since } from "../parts/time.tsx";
import { linkTo, past } from "../state.ts";
import { countText } from "../tab-counts.ts";

/** The overview's queues have no counts of scheduled and failed tasks. */
export type Queue = Overview["queues"][number] & Partial<QueueList["rows"][number]>;

/** All queues, busiest first. */
export function QueuesPage() {
  const queues = useAnswer("queues", {});
  return (
    <>
      <Heading>Queues</Heading>
      <Answer
        of={queues}
        isEmpty={({ rows }) => rows.length === 0}
        empty="There are no queues: no tasks and no workers."
      >
        {({ rows }) => (
          <>
            <QueueTable rows={rows} />
            <p class="faint">
              Running and Scheduled include workflows in progress, which use no slot while they
              wait. Failed counts a workflow once, without its steps.
            </p>
          </>
        )}
      </Answer>
    </>
  );
}

/** A table of queues: those with most waiting tasks first, as they were when it was opened. */
export function QueueTable({ rows }: { readonly rows: readonly Queue[] }) {
  const worst = rows.toSorted((a, b) => b.waiting - a.waiting || (a.queue < b.queue ? -1 : 1));
  const { standing } = useStill(`${past.value}`, worst, ({ queue }) => queue);
  const counts = rows.some(({ failed }) => failed !== undefined) ? ["Scheduled", "Failed"] : [];
  return (
    <Table
      label="Queues"
      name="queues"
      head={["Queue", "Waiting", "Longest wait", "Running", ...counts, "Slots", "Workers", "State"]}
    >
      {standing.map(({ item, isGone }) => (
        <QueueRow
          key={item.queue}
          of={isGone ? { ...item, ...UNUSED } : item}
          isGone={isGone}
          hasCounts={counts.length > 0}
        />
      ))}
    </Table>
  );
}

/** A queue that is no longer listed has neither tasks nor workers. */
const UNUSED = {
  waiting: 0,
  waitingSince: undefined,
  held: [],
  running: 0,
  slots: 0,
  workers: 0,
};

function QueueRow({
  of: queue,
  isGone,
  hasCounts,
}: {
  readonly of: Queue;
  readonly isGone: boolean;
  readonly hasCounts: boolean;
}) {
  const count = (of?: number, isExact?: boolean) => (isGone ? "–" : countText(of, isExact));
  return (
    <tr class={isGone ? "gone" : ""}>
      <th scope="row">
        <a href={linkTo("queue", queue.queue)}>{queue.queue}</a>
      </th>
      <td class="number">{queue.waiting.toLocaleString("en")}</td>
      <td>
        <LongestWait of={queue} />
      </td>
      <td class="number">{queue.running.toLocaleString("en")}</td>
      {hasCounts && (
        <>
          <td class="number">{count(queue.scheduled, queue.scheduledExact)}</td>
          <td class="number">{count(queue.failed, queue.failedExact)}</td>
        </>
      )}
      <td class="number">{queue.slots.toLocaleString("en")}</td>
      <td class="number">{queue.workers}</td>
      <td>{isGone ? <span class="faint">not in use</span> : <QueueState of={queue} />}</td>
    </tr>
  );
}

/** Since when the first task is ready, whether it is about to start or something keeps it. */
export function waitsSince({ waitingSince, held = [] }: Queue): string | undefined {
  const times = [waitingSince ?? [], ...held.map(({ since }) => since)].flat();
  return times.toSorted()[0];
}

function LongestWait({ of: queue }: { readonly of: Queue }) {
  const since = waitsSince(queue);
  if (since === undefined) return <span class="faint">–</span>;
  return (
    <>
      {queue.waitingSince && !queue.oldestExact && "at least "}
      <Since at={since} />
    </>
  );
}

function QueueState({
  of: { paused, onlyPaused, workers, waiting, held = [] },
}: {
  readonly of: Queue;
}) {
  const [worst] = held;
  if (paused) return <span class="state scheduled paused">paused</span>;
  if (workers === 0 && waiting > 0 && !onlyPaused)
    return <span class="state failed">no worker</span>;
  if (worst) {
    const { reason, waitFor, idle } = worst;
    const look = reason.code === "unknown-kind" ? "failed" : idle ? "pending" : "scheduled";
    return <span class={`state ${look}`}>waiting for {waitFor}</span>;
  }
  // Nothing is overdue yet, but scheduled tasks will not start.
  if (workers === 0) return <span class="state scheduled">no worker</span>;
  return <span class="state succeeded">active</span>;
}
