/** What needs attention, in whole sentences, with what helps. */
import { counted } from "../../base/counted.ts";
import { ageText } from "../../base/duration.ts";
import { inLanes } from "../../base/lanes.ts";
import { listNodes } from "../../broker/nodes.ts";
import { mergeHeld } from "../../broker/why/why-queue.ts";
import type { Concern } from "../../client/overview-answer.ts";
import { checkBeat } from "../../doctor/beat.ts";
import type { Finding } from "../../doctor/finding.ts";
import { nodeFindings } from "../../doctor/nodes.ts";
import { checkSpace } from "../../doctor/space.ts";
import { countIn } from "../../store/range.ts";
import { failedRange } from "../../task/keys/keyspace.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { HeldQueue, HeldWork } from "./queues.ts";
import type { ViewWorld } from "./view.ts";

const WAIT_MS_LONG = 300_000;
const PAUSE_MS_LONG = 86_400_000;
const LATELY_MS = 900_000;
/** Most tasks above a step that are read to find its workflow. */
const ABOVE_MAX = 10;

type Held = HeldQueue["held"][number];

/** Without somebody's help, these tasks never start. */
const STUCK: readonly string[] = ["no-worker", "unknown-kind", "workers-outdated"];

/** Everything that needs attention, the worst first. */
export async function concernsOf(
  world: ViewWorld,
  { workers, queues }: HeldWork,
): Promise<readonly Concern[]> {
  const { store, now, app } = world;
  const isWorked = workers.some(({ concurrency }) => concurrency > 0);
  // Without any worker, all the rest follows from that.
  const ofWork = isWorked ? await heldConcerns(world, queues) : [noWorkers(queues, now)];
  const findings = [
    ...(isWorked ? await checkBeat(store, () => now) : []),
    ...nodeFindings(await listNodes(store)),
    // The store's history does not contain its size.
    ...(await checkSpace(app.store, now)),
  ];
  const failures = await inLanes(queues, async ({ queue }) => failedLately(world, queue));
  const failed = failures.reduce((sum, count) => sum + count, 0);
  const lately: Concern = {
    key: "failed",
    level: "warning",
    text: `${failed} ${failed === 1 ? "task has" : "tasks have"} failed in the last 15 minutes.`,
    advice: "See what they have in common.",
    link: "errors",
  };
  return [
    ...ofWork,
    ...findings.filter(({ level }) => level !== "ok").map(concernOf),
    ...(failed > 0 ? [lately] : []),
    ...(await lostLately(world)),
    ...queues.flatMap((queue) => forgottenPause(queue, now)),
  ].toSorted((a, b) => Number(b.level === "error") - Number(a.level === "error"));
}

function concernOf(finding: Finding, _: number, all: readonly Finding[]): Concern {
  const { level, check, message, advice } = finding;
  const text = `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
  const key = `${check} ${all.filter((each) => each.check === check).indexOf(finding)}`;
  return { key, level: level === "error" ? "error" : "warning", text, advice, link: "health" };
}

function noWorkers(queues: readonly HeldQueue[], now: number): Concern {
  const waiting = queues.reduce((sum, queue) => sum + queue.waiting, 0);
  const times = queues.flatMap(({ oldestAt }) => oldestAt?.getTime() ?? []);
  const since = ageText(now - Math.min(now, ...times));
  const text =
    `${counted(waiting, "task")} ${waiting === 1 ? "is" : "are"} waiting, the oldest for ` +
    `${since}`;
  return {
    key: "no workers",
    level: waiting > 0 ? "error" : "warning",
    text: `No worker is running${waiting > 0 ? `: ${text}` : ""}.`,
    advice: "etask worker --app FILE",
    link: "workers",
  };
}

async function heldConcerns(
  { store, now }: ViewWorld,
  queues: readonly HeldQueue[],
): Promise<readonly Concern[]> {
  const isLong = ({ since, idle, reason }: Held) =>
    STUCK.includes(reason.code) || (!idle && now - since.getTime() >= WAIT_MS_LONG);
  const queueOf = new Map(
    queues.flatMap(({ queue, held }) => held.map(({ first }) => [first, queue])),
  );
  const held = mergeHeld(
    queues.flatMap((each) => each.held),
    now,
  );
  return inLanes(held.filter(isLong), async (each) => {
    const { reason, first } = each;
    const late = await workflowOf(store, first);
    const isError = STUCK.includes(reason.code) || late !== undefined;
    const queue = queueOf.get(first) ?? "";
    return {
      // With the key of a paused limit, because that is what "Resume" acts on.
      key: JSON.stringify([
        each.waitFor,
        each.idle,
        reason.code === "limit-paused" && reason.limit?.key,
      ]),
      level: isError ? "error" : "warning",
      text: `${late === undefined ? "" : `${late} is late: `}${heldText(each, now)}.`,
      advice: reason.remedy,
      link: linkOf(reason, queue),
      ...{ reason, queue },
    };
  });
}

function heldText({ count, names, waitFor, since }: Held, now: number): string {
  const [name, ...others] = names;
  const kind = name === undefined || others.length > 0 ? "" : `${name} `;
  const [tasks, first] =
    count === 1 ? ["task is waiting", ""] : ["tasks are waiting", "the oldest "];
  const age = ageText(now - since.getTime());
  return `${count.toLocaleString("en")} ${kind}${tasks} for ${waitFor}, ${first}for ${age}`;
}

function linkOf({ limit }: Held["reason"], queue: string): string {
  return limit ? `limit/${encodeURIComponent(limit.name)}` : `queue/${encodeURIComponent(queue)}`;
}

/** The name of the workflow that a step belongs to. */
async function workflowOf(store: ViewWorld["store"], id: string): Promise<string | undefined> {
  let task = await readTask(store, id);
  if (!task?.spec.parent) return undefined;
  for (let above = 0; task?.spec.parent && above < ABOVE_MAX; above += 1) {
    task = await readTask(store, task.spec.parent.id);
  }
  return task?.spec.name;
}

/** A pause that keeps no task yet, but has lasted so long that nobody may remember it. */
function forgottenPause({ queue, paused, held }: HeldQueue, now: number): Concern[] {
  const ageMs = paused ? now - paused.at.getTime() : 0;
  if (ageMs < PAUSE_MS_LONG || held.length > 0) return [];
  const text = `Queue ${queue} has been paused for ${ageText(ageMs)}.`;
  const link = `queue/${encodeURIComponent(queue)}`;
  return [
    { key: `paused ${queue}`, level: "warning", text, advice: "Resume it, or purge it.", link },
  ];
}

/** Their tasks go on elsewhere, but somebody should know why they died. */
async function lostLately({ app, past, now }: ViewWorld): Promise<Concern[]> {
  const { items } = await app.workers.lost(past);
  const lost = items.filter(({ at }) => now - at.getTime() < LATELY_MS);
  const [last] = lost;
  if (!last) return [];
  const tasks = counted(
    lost.reduce((sum, { count }) => sum + count, 0),
    "task",
  );
  const ago = ageText(now - last.at.getTime());
  const text =
    lost.length === 1
      ? `Worker ${last.name} was lost ${ago} ago with ${tasks}.`
      : `${lost.length} workers were lost with ${tasks}, most recently ${last.name}, ${ago} ago.`;
  return [
    {
      key: "lost",
      level: "warning",
      text,
      advice: "See what happened to the tasks.",
      link: "workers",
    },
  ];
}

async function failedLately({ store, now }: ViewWorld, queue: string): Promise<number> {
  const { start, end } = failedRange(queue);
  return countIn(store, { start: `${start}${now - LATELY_MS}/`, end });
}
