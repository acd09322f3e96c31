/** The page of one queue. */
import type { QueueList, StatSeries } from "../../src/client/index.ts";
import { act, messageOf, notice, working } from "../acting.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { ask, useAnswer } from "../answers.ts";
import { Answer, CommandTemplate, Heading } from "../parts/basics.tsx";
import { confirm, REASON } from "../parts/confirm.tsx";
import { Help, ReasonText } from "../parts/help.tsx";
import { Menu } from "../parts/menu.tsx";
import { Numbers } from "../parts/numbers.tsx";
import { PauseButtons } from "../parts/pause-buttons.tsx";
import { Ago, Since } from "../parts/time.tsx";
import { Work } from "../parts/work.tsx";
import { linkTo, may, past } from "../state.ts";
import { countText, tabCounts } from "../tab-counts.ts";
import { QueueSettings, SettingsFacts } from "./queue-settings.tsx";
import { type Queue, waitsSince } from "./queues.tsx";
import { Tasks } from "./tasks.tsx";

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
      <Work queue={name} />
      <Tasks queue={name} counts={found && tabCounts([found], found)} />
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
          ["Running", countText(running, of.runningExact)],
          ["Scheduled", countText(of.scheduled, of.scheduledExact)],
          ["Failed", countText(of.failed, of.failedExact), "excl. steps"],
          ["Workers", workers, `with ${slots} ${slots === 1 ? "slot" : "slots"}`],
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
      {workers === 0 && waiting > 0 && !paused && !of.onlyPaused && (
        <p class="note bad">
          No worker serves this queue.{" "}
          {held.find(({ reason }) => reason.needsOwnWorker)?.reason.hint ?? (
            <>
              Start one: <CommandTemplate text={`etask worker --app FILE --queue ${name}`} />
            </>
          )}
        </p>
      )}
      {workers === 0 && waiting === 0 && !!of.scheduled && (
        <p class="note warn">
          No worker serves this queue, so its scheduled tasks will not start when they are due.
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
      <SettingsFacts of={of} />
      <QueueSettings of={of} />
    </>
  );
}

const LEFT_BY_PURGE = "Workflows in progress, their steps, and onFailed hooks";

/** Asks with a count, and removes only the tasks that waited when it was taken. */
async function purge(queue: string): Promise<void> {
  const { count, exact, revision: asOf } = await working(ask("purge", { name: queue }));
  if (count === 0) {
    notice.value = { text: `Nothing to remove. ${LEFT_BY_PURGE} stay.` };
    return;
  }
  const number = `${exact ? "" : "up to "}${count.toLocaleString("en")}`;
  const title = `Remove ${number} waiting ${count === 1 ? "task" : "tasks"}?`;
  const text =
    `They are permanently removed and will not run. ${LEFT_BY_PURGE} stay, and so do ` +
    "tasks that arrive meanwhile.";
  const sure = await confirm({ title, text, yes: "Remove them", typed: queue });
  if (sure !== undefined) await act({ action: "purge", queue, asOf }, "purged");
}

function QueueActions({ of }: { readonly of: Queue }) {
  const { queue, paused, revision, waiting } = of;
  if (past.value !== undefined) return null;
  const pause = () =>
    confirm({
      title: `Pause ${queue}?`,
      text: "No new tasks will start. Running tasks continue, and this page shows when they are done.",
      yes: "Pause",
      field: REASON,
      revision,
      save: (reason, seen) =>
        actOrSay({ action: "pause", queue, reason, revision: seen }, "is paused"),
    });
  const run = () =>
    purge(queue).catch((error) => {
      notice.value = { text: messageOf(error), bad: true };
    });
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
        <Menu items={waiting > 0 ? [{ label: "Purge", run, isDangerous: true }] : []} />
      )}
    </div>
  );
}
