/**
 * A health check for stalled rollouts: tasks whose `beforeCall` hook keeps postponing their calls
 * while some node has long been down or drained. Nothing records what a hook waits for, so the
 * warning states both observations, and does not claim that one causes the other.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { isNodeDown, listNodes } from "../broker/nodes/list.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import {
  isPostponedOften,
  longUnavailableNodes,
  unavailableNodesText,
} from "../broker/why/why-postponed-call.ts";
import { readOutlines } from "../task/read/outline.ts";
import type { RunningTask } from "../task/read/running-view.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import { tasksAbove } from "../task/steps/above.ts";
import {
  advise,
  type CheckContext,
  countedWithVerb,
  type Finding,
  INTERNAL,
  warning,
} from "./finding.ts";
import type { Trait } from "./traits.ts";

/** Most task types that are reported. */
const TYPES_MAX = 10;
/** Most running tasks that are read in addition, the most recently started first. */
const JUST_TAKEN_MAX = 20;

/** One finding for each type whose calls are held back, among these tasks and the running ones. */
export async function checkHeldCalls(
  { store, now }: CheckContext,
  tasks: readonly StoredTask[],
  running: readonly RunningTask[],
): Promise<Finding[]> {
  const readIds = new Set(tasks.map(({ id }) => id));
  const unread = running.filter(({ id }) => !readIds.has(id));
  // `refused` counts the hook's postponements. An unread task may be running to ask it again.
  if (unread.length === 0 && !tasks.some(({ state }) => state?.refused)) return [];
  const absentNodes = longUnavailableNodes(await listNodes(store), now);
  if (!absentNodes[0]) return [];
  const newest = unread.sort((a, b) => Number(b.takenAt) - Number(a.takenAt));
  const ids = newest.slice(0, JUST_TAKEN_MAX).map(({ id }) => id);
  const all = [...tasks, ...(await readOutlines(store, ids))];
  const postponed = await mapConcurrent(all, async (task) =>
    task && (await isPostponedOften(store, now, task)) ? [task] : [],
  );
  const types = [...Map.groupBy(postponed.flat(), ({ spec }) => spec.name)];
  const advice = advise(
    isNodeDown(absentNodes[0])
      ? OPERATING_STEPS.restoreAwaitedNode()
      : OPERATING_STEPS.resumeAwaitedNode(),
    `etask agents get ${absentNodes[0].name}`,
  );
  return mapConcurrent(types.slice(0, TYPES_MAX), async ([name, ofType]) => {
    const first = ofType[0] as StoredTask;
    const read = await readOutlines(store, tasksAbove(first.spec));
    const ancestors = read.flatMap((task) => task?.spec ?? []);
    const blocked = ancestors[0] ? `, so ${ancestors[0].name} is blocked` : "";
    const held = countedWithVerb(ofType.length, `${name} task`);
    const statement = {
      headline: `${held} held back by beforeCall${blocked}`,
      details: [`Meanwhile ${unavailableNodesText(absentNodes, now)}`],
      subject: { kind: "type", name, count: ofType.length },
    } as const;
    const limits = ancestors.flatMap((spec) => spec.limits ?? []);
    // It explains why these tasks and their workflows wait, and why those keep their permits.
    const explains: Trait[][] = [
      ...[first.spec, ...ancestors].map((spec): Trait[] => [
        `type ${spec.name}`,
        "state scheduled",
      ]),
      ...limits.map((limit): Trait[] => ["code limit", `limit ${limit.name}`]),
    ];
    return {
      ...warning("calls-held-back", statement, advice),
      key: `held back ${name}`,
      task: first.id,
      queue: viewOf(first).queue,
      [INTERNAL]: { explains },
    };
  });
}
