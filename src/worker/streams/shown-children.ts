/**
 * A workflow can show the streams of a child task among its own (`task/steps/shown-tasks.ts`). It
 * stores no copy of the child's chunks, only a link, which tells readers to read the child too.
 *
 * A link is stored as a part whose record names the child, so resetting the link makes readers drop
 * all of the child's output.
 */
import { untilAnswered } from "../../coordination/until-answered.ts";
import { LINKS } from "../../task/keys/stream-keys.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { type RetryingRead, ShownTask } from "../../task/steps/shown-tasks.ts";
import type { StreamPartRecord } from "../../task/steps/stream-records.ts";
import type { StreamLog, StreamLogDeps, StreamLogRun } from "./stream-log.ts";

/**
 * The maximum size of `below`, the list of a removed child's parts. A larger list is not stored,
 * and a reader that would need it gets `HISTORY_LOST`.
 */
const BELOW_BYTES_MAX = 65_536;

type LinkFields = Pick<
  StreamPartRecord,
  "child" | "as" | "input" | "fence" | "generation" | "round"
>;

/** Adds a link to a child. It gets one dummy chunk, so that live readers notice the link. */
export function addLink(log: StreamLog, fields: LinkFields): void {
  if (!log.head.shows) log.head = { ...log.head, shows: 1 };
  void log.append(log.begin({ ...fields, name: LINKS }), "1", 1);
}

/**
 * Called before the child tasks of the matching steps are removed; their links must have been
 * reset. Stores the list of each child's parts in its link, as `below`. A reader that resumes after
 * the removal has to drop those parts, and could no longer find them in the child.
 */
export async function listPartsBelow(
  { store, runtime, giveUp }: StreamLogDeps,
  { attempt }: StreamLogRun,
  log: StreamLog,
  matchesStep: (step: string) => boolean,
): Promise<void> {
  const links = [...log.parts].filter(
    ({ record: { child, below } }) => child && !below && matchesStep(child),
  );
  if (links.length === 0) return;
  await log.flush();
  const withRetry: RetryingRead = (read) => untilAnswered(() => read(store), runtime, giveUp);
  const { task } = await withRetry(() => readRecords(store, attempt.id));
  if (!task) return;
  const shownWorkflow = new ShownTask(attempt.id, task);
  await shownWorkflow.refresh(withRetry);
  for (const link of links) {
    const child = shownWorkflow.children.get(link.id);
    const below = child?.task && child.parts;
    if (below && JSON.stringify(below).length <= BELOW_BYTES_MAX) log.update(link, { below });
  }
  await log.flush();
}
