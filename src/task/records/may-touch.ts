/** Which processes may handle a task: those that know all of its features, see `apart.ts`. */
import { LEVELS, neededLevel, type TaskNeeds } from "../apart.ts";
import { firstShardLike } from "../keys/ready-keys.ts";
import type { Knowledge } from "./member-records.ts";
import { LAYOUT_MAX } from "./meta.ts";
import type { Counts } from "./records.ts";

const LEVEL = LEVELS.length - 1;

/** The knowledge of processes of this version. */
export const KNOWLEDGE: Knowledge = {
  steps: true,
  ...(LEVEL > 1 && { knows: LEVEL }),
  layout: LAYOUT_MAX,
};

/** Whether a process with this knowledge may handle a task; `counts` as in `formOf`. */
export function mayTouch(knowledge: Knowledge, task: TaskNeeds, counts?: Partial<Counts>): boolean {
  return knowledgeIn(knowledge) >= neededLevel(task, counts);
}

/** The feature of a task that older processes are most likely to lack, for messages. */
export function newestFeature(task: TaskNeeds, counts?: Partial<Counts>): string {
  if (counts?.undo) return "undo";
  if (task.round) return "again() or a retry from a step";
  if (task.atMostOnce) return "atMostOnce";
  return task.limits ? "limits" : "steps";
}

/** Whether a worker with this knowledge takes tasks from a shard. */
export function mayTakeFrom(knowledge: Knowledge, shard: number): boolean {
  const first = firstShardLike(shard);
  return knowledgeIn(knowledge) >= LEVELS.findIndex((level) => level.shard === first);
}

/** The highest level that a process knows, as an index of `LEVELS`. */
export function knowledgeIn({ steps, knows = steps ? 1 : 0 }: Knowledge): number {
  return knows;
}
