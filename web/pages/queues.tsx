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
      {standing.map(({ item: queue, isGone }) => (
        <tr key={queue.queue} class={isGone ? "gone" : ""}>
          <th scope="row">
            <a href={linkTo("queue", queue.queue)}>{queue.queue}</a>
          </th>
          <td class="number">{queue.waiting.toLocaleString("en")}</td>
          <td>
            <LongestWait of={queue} />
          </td>
          <td class="number">{queue.running.toLocaleString("en")}</td>
          {counts.length > 0 && (
            <>
              <td class="number">{countText(queue.scheduled, queue.scheduledExact)}</td>
              <td class="number">{countText(queue.failed, queue.failedExact)}</td>
            </>
          )}
          <td class="number">{queue.slots.toLocaleString("en")}</td>
          <td class="number">{queue.workers}</td>
          <td>
            <QueueState of={queue} />
          </td>
        </tr>
      ))}
    </Table>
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

function QueueState({ of: { paused, workers, waiting, held = [] } }: { readonly of: Queue }) {
  const [worst] = held;
  if (paused) return <span class="state scheduled paused">paused</span>;
  if (workers === 0 && waiting > 0) return <span class="state failed">no worker</span>;
  if (worst) {
    const { reason, waitFor, idle } = worst;
    const look = reason.code === "unknown-kind" ? "failed" : idle ? "pending" : "scheduled";
    return <span class={`state ${look}`}>waiting for {waitFor}</span>;
  }
  return <span class="state succeeded">active</span>;
}
