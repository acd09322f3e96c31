/**
 * A workflow can show the streams of a child task among its own (`task/steps/shown-tasks.ts`). It
 * stores no copy of the chunks, only a *link*: a part of its streams that names the child.
 */
import { untilAnswered } from "../../coordination/until-answered.ts";
import { LINKS } from "../../task/keys/stream-keys.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { type RetryingRead, ShownTask } from "../../task/steps/shown-tasks.ts";
import type { StreamPartRecord } from "../../task/steps/stream-records.ts";
import type { StreamLog, StreamLogDeps, StreamLogRun } from "./stream-log.ts";

/** The largest list of a removed child's parts. A reader that needs more gets `HISTORY_LOST`. */
const BELOW_BYTES_MAX = 65_536;

type LinkFields = Pick<
  StreamPartRecord,
  "child" | "as" | "input" | "fence" | "generation" | "round"
>;

/** Shows a child from here on. The link has one chunk, whose entry tells live readers of it. */
export function addLink(log: StreamLog, fields: LinkFields): void {
  if (!log.head.shows) log.head = { ...log.head, shows: 1 };
  void log.append(log.begin({ ...fields, name: LINKS }), "1", 1);
}

/**
 * Lists the parts of these children in their links, which must have been reset. A reader that
 * resumes after the children are removed still has to drop those parts.
 */
export async function listPartsBelow(
  { store, runtime, giveUp }: StreamLogDeps,
  { attempt }: StreamLogRun,
  log: StreamLog,
  isMeant: (step: string) => boolean,
): Promise<void> {
  const links = [...log.parts].filter(
    ({ record: { child, below } }) => child && !below && isMeant(child),
  );
  if (links.length === 0) return;
  await log.flush();
  const withRetry: RetryingRead = (read) => untilAnswered(() => read(store), runtime, giveUp);
  const { task } = await withRetry(() => readRecords(store, attempt.id));
  if (!task) return;
  const own = new ShownTask(attempt.id, task);
  await own.refresh(withRetry);
  for (const link of links) {
    const child = own.children.get(link.id);
    const below = child?.task && child.parts;
    if (below && JSON.stringify(below).length <= BELOW_BYTES_MAX) log.update(link, { below });
  }
  await log.flush();
}
