import type { Overview, QueueList, StatSeries } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { useAnswer } from "../answers.ts";
import { Answer, CommandTemplate, Heading, Table } from "../parts/basics.tsx";
import { confirm, REASON } from "../parts/confirm.tsx";
import { Help, ReasonText } from "../parts/help.tsx";
import { Numbers } from "../parts/numbers.tsx";
import { PauseButtons } from "../parts/pause-buttons.tsx";
import { useStill } from "../parts/still.tsx";
import { Ago, Since } from "../parts/time.tsx";
import { linkTo, may, past } from "../state.ts";
import { secondary } from "./loaded.ts";
import { Tasks } from "./tasks.tsx";

/** The overview's queues have no counts of scheduled and failed tasks. */
type Queue = Overview["queues"][number] & Partial<QueueList["rows"][number]>;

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
        {({ rows }) => <QueueTable rows={rows} />}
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

function countText(count = 0, isExact = true): string {
  return `${count.toLocaleString("en")}${isExact ? "" : "+"}`;
}

/** Since when the first task is ready, whether it is about to start or something keeps it. */
function waitsSince({ waitingSince, held = [] }: Queue): string | undefined {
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

/** One queue: its workers, its settings, its waiting tasks. */
export function QueuePage({ name }: { readonly name: string }) {
  const queues = useAnswer("queues", {});
  const stats = useAnswer("stats", { minutes: LATELY, queue: name });
  const found = queues.answer?.rows.find(({ queue }) => queue === name);
  return (
    <>
      <Heading aside={found && <QueueActions of={found} />}>Queue {name}</Heading>
      <Answer of={queues}>
        {() => <QueueFacts name={name} of={found} stats={stats.answer?.points} />}
      </Answer>
      {typeof secondary.value === "object" && <secondary.value.Work queue={name} />}
      <Tasks queue={name} />
    </>
  );
}

/** What the queue's pause and its lack of workers do not say already. */
function isNew({ reason: { code } }: NonNullable<Queue["held"]>[number]): boolean {
  return code !== "paused" && code !== "no-worker";
}

/** Minutes over which the pace of a queue is measured. */
const LATELY = 15;

/** How many tasks have ended a minute lately. */
function rateOf(points: StatSeries["points"] = []): number {
  const ended = points.slice(-LATELY).map(({ succeeded, failed }) => succeeded + failed);
  return ended.reduce((sum, each) => sum + each, 0) / LATELY;
}

function QueueFacts({
  name,
  of,
  stats,
}: {
  readonly name: string;
  readonly of: QueueList["rows"][number] | undefined;
  readonly stats: StatSeries["points"] | undefined;
}) {
  if (!of)
    return <p class="note">This queue has no waiting or running tasks, and no worker serves it.</p>;
  const { paused, workers, waiting, running, slots, held = [] } = of;
  const since = waitsSince(of);
  const rate = rateOf(stats);
  return (
    <>
      <Numbers
        of={[
          ["Waiting", waiting, since && <>the oldest for {<Since at={since} />}</>],
          ["Running", running, `of ${slots} ${slots === 1 ? "slot" : "slots"}`],
          ["Scheduled", countText(of.scheduled, of.scheduledExact)],
          ["Failed", countText(of.failed, of.failedExact)],
          ["Workers", workers],
          [
            "Done per minute",
            rate < 10 ? Math.round(rate * 10) / 10 : Math.round(rate),
            `over the last ${LATELY} minutes`,
          ],
        ]}
      />
      {paused && (
        <p class="note warn">
          Paused <Ago at={paused.at} />
          {paused.by ? ` by ${paused.by}` : ""}
          {paused.reason ? `: ${paused.reason}` : ""}.{" "}
          {running === 0 ? "None of its tasks are running." : `Tasks still running: ${running}.`}
        </p>
      )}
      {workers === 0 && waiting > 0 && !paused && (
        <p class="note bad">
          No worker serves this queue. Start one:{" "}
          <CommandTemplate text={`etask worker --app FILE --queue ${name}`} />
        </p>
      )}
      {held.filter(isNew).map(({ reason, count, atLeast, first, since, waitFor }) => (
        <p key={waitFor} class="note warn">
          {atLeast && "At least "}
          <a href={linkTo("task", first)}>{count.toLocaleString("en")}</a>{" "}
          {count === 1 ? "task is waiting" : "tasks are waiting"} for {waitFor},{" "}
          {count > 1 && "the oldest "}for <Since at={since} />. <ReasonText of={reason} />.{" "}
          <Help of={reason} queue={name} />
        </p>
      ))}
      {typeof secondary.value === "object" && (
        <>
          <secondary.value.SettingsFacts of={of} />
          <secondary.value.QueueSettings of={of} />
        </>
      )}
    </>
  );
}

function QueueActions({ of }: { readonly of: Queue }) {
  const { queue, paused, revision, waiting } = of;
  if (past.value !== undefined) return null;
  const pause = async () => {
    const reason = await confirm({
      title: `Pause ${queue}?`,
      text: "No new tasks will start. Running tasks continue, and this page shows when they are done.",
      yes: "Pause",
      field: REASON,
    });
    if (reason !== undefined) act({ action: "pause", queue, reason, revision }, "is paused");
  };
  const purge = async () => {
    const title = `Remove ${waiting.toLocaleString("en")} waiting tasks?`;
    const text = "They are permanently removed and will not run.";
    const sure = await confirm({ title, text, yes: "Remove them", typed: queue });
    if (sure !== undefined) act({ action: "purge", queue }, "purged");
  };
  return (
    <div class="actions">
      {may("pause") && (
        <PauseButtons
          isPaused={paused !== undefined}
          pause={pause}
          resume={() => act({ action: "resume", queue, revision }, "resumed")}
        />
      )}
      {may("purge") && (
        <button type="button" disabled={waiting === 0} onClick={purge}>
          Purge
        </button>
      )}
    </div>
  );
}
