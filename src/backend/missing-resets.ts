/**
 * Finds the chunks that a reader must drop although no worker has told it so.
 *
 * A *part* of a stream is the chunks of one piece of work, such as a step's try. The attempt that
 * succeeds stores a *reset* for each part that does not count, such as that of a failed try. The
 * resets are missing if the task was resolved manually, or succeeded on an older version;
 * compat(data).
 */
import type { Store } from "../store/store.ts";
import { streamsPrefix } from "../task/keys/stream-keys.ts";
import { readTask, type StoredTask } from "../task/read/task-reader.ts";
import { roundOf } from "../task/records/current.ts";
import { readAllSteps } from "../task/steps/step-record.ts";
import { readStreamHead, readStreams, tryOutcomesIn } from "../task/steps/stream-records.ts";

/** The ids of the parts in a stream of a succeeded task that should have been reset. */
export async function partsWithoutReset(
  store: Store,
  { id, spec, state, stateRevision, createRevision }: StoredTask,
  streamName: string,
): Promise<string[]> {
  const prefix = streamsPrefix(id, createRevision);
  const head = await readStreamHead(store, prefix);
  const hasWorkerReset = head?.settledBy === state?.takenAt && !state?.resolved;
  if (!head || hasWorkerReset) return [];
  const { parts } = await readStreams(store, prefix);
  const outcomeOfTry = tryOutcomesIn(spec, (await readAllSteps(store, id)).records);
  // What was read may belong to a retry, whose worker does the resets.
  if ((await readTask(store, id))?.stateRevision !== stateRevision) return [];
  return [...parts].flatMap(([part, { name, round, reset, step, fence, once, input }]) => {
    if (name !== streamName || reset || round !== roundOf(spec)) return [];
    // Outside of a step, a part is invalid if no replay continues it (`once`), unless it belongs to
    // one input of a map.
    if (step === undefined) return once && input === "" ? part : [];
    const { is, hasLost: hasLostRace } = outcomeOfTry(step, fence);
    return is === "succeeded" && !hasLostRace ? [] : part;
  });
}
