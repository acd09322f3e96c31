import type { Clock } from "../../base/time/clock.ts";
import { replay } from "../../store/replay.ts";
import type { Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { TASK_KEYS_MAX, taskKey, taskRange } from "../../task/keys/keyspace.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { joinTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { because, type RedactTask, type WhyReason } from "./reason.ts";
import { whyEnded } from "./why-ended.ts";

/** Silence after which a watch is taken to have sent all that it has. */
const SILENCE_MS = 1_000;

/** What happened to a task that is gone, from the store's history of the last few minutes. */
export async function whyGone(
  store: Store,
  clock: Clock,
  id: string,
  redact: RedactTask,
): Promise<WhyReason> {
  const task = await readRemoved(store, clock, id);
  if (!task) {
    const text = `There is no task ${id}, and the store's history shows no recent removal of it`;
    return because("unknown", text);
  }
  const { expireAt } = task.state ?? {};
  if (expireAt === undefined) {
    return because("removed", "It was removed before it ended, manually or by a queue purge");
  }
  const how =
    expireAt <= clock.now()
      ? "when its retention expired"
      : "manually, or to make room for other tasks";
  const ended = whyEnded(clock.now(), task, redact(viewOf(task)));
  return because("removed", `${ended.text}. It was removed ${how}`);
}

/** The records of a task just before it was last removed. */
async function readRemoved(
  store: Store,
  clock: Clock,
  id: string,
): Promise<StoredTask | undefined> {
  try {
    const until = await currentRevision(store);
    const span = { after: 0, until, silenceMs: SILENCE_MS };
    const replayed = await replay(store, clock, taskRange(id), span);
    const removed = replayed.events.findLast(
      ({ type, key }) => type === "delete" && key === taskKey(id, "spec"),
    );
    if (!removed) return undefined;
    const options = { revision: removed.modRevision - 1, limit: TASK_KEYS_MAX };
    const { entries, revision } = await store.range(taskRange(id), options);
    return joinTask(entries, revision);
  } catch (error) {
    // The store dropped this part of its history during the reads.
    if (error instanceof HistoryLostError) return undefined;
    throw error;
  }
}
