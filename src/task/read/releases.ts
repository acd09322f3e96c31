/**
 * Records and reads deploys, so that statistics can show when the code changed. A *release* is the
 * version of the user's code that a worker reports. A starting worker that has a release and keeps
 * statistics calls {@link noteRelease}, which stores a record if the worker is the first with a new
 * release.
 */
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { releaseKey, releaseRange } from "../keys/stat-keys.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-schema.ts";
import { encodeRecord } from "../records/records.ts";
import { readWorkers } from "./live-workers.ts";
import { readOr } from "./task-reader.ts";

const CHANGES_MAX = 500;
const CHANGE = { release: "text", at: "number", queues: "texts" } as const;

/** `stat/release/…`: the first worker of a release has started, with these queues. */
export interface ReleaseChange extends RecordOf<typeof CHANGE> {}

const decodeChange: Decoder<ReleaseChange> = decoder(COMMON, CHANGE);

/** The latest 500 changes since `fromMs`, oldest first, in one read. They are kept for 30 days. */
export async function readReleases(store: Store, fromMs = 0): Promise<ReleaseChange[]> {
  const { entries } = await store.range(releaseRange(fromMs), { limit: CHANGES_MAX });
  return entries.flatMap((entry) => readOr(entry, decodeChange) ?? []).reverse();
}

/**
 * Records that `worker` has started a new release. It writes nothing if a live worker that
 * registered earlier has this release, or if the latest change on its queues was already to this
 * release.
 */
export async function noteRelease(store: Store, worker: string, release: string): Promise<void> {
  const first = (await readWorkers(store)).find((each) => each.release === release);
  if (first?.id !== worker) return;
  const { queues, startedAt: at } = first;
  const last = (await readReleases(store)).findLast(
    (each) => each.release === release || each.queues.some((queue) => queues.includes(queue)),
  );
  if (last?.release === release) return;
  const writes = [put(releaseKey(at, worker), encodeRecord({ release, at, queues }))];
  await store.commit([{ guards: [], writes }]);
}
