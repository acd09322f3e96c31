/**
 * Whether workers before 0.5.0 share the store. A live worker has no key while it restarts or after
 * an outage, so newer workers also record when they last saw one.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { decodeJson } from "../../base/values/json.ts";
import { isOlderVersion } from "../../base/version.ts";
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { OLDER_WORKER_KEY } from "../keys/keyspace.ts";
import { readWorkers } from "../read/live-workers.ts";
import { readOr } from "../read/task-reader.ts";
import { COMMON, checked } from "../records/record-members.ts";
import { encodeRecord } from "../records/records.ts";

/** For this long after it was last seen, an older worker is expected back. */
const EXPECTED_MS = 120_000;
const RECORD_MS = 20_000;

const asSeen = checked(COMMON, { worker: "text", at: "whole" } as const);

/** Whether a worker of this version ignores deferred runs and the keys of HTTP steps. */
export function isOlderWorker({ version }: { readonly version: string }): boolean {
  return isOlderVersion(version, "0.5.0");
}

/** Records a live older worker, and waits until that is due again. */
export async function recordOlderWorker(
  store: Store,
  runtime: Runtime,
  worker: string,
  signal: AbortSignal,
): Promise<void> {
  const seen = encodeRecord({ worker, at: runtime.clock.now() });
  await store.commit([{ guards: [], writes: [put(OLDER_WORKER_KEY, seen)] }]);
  await pause(runtime, RECORD_MS, signal);
}

/** The id of an older worker that is live, or was so recently. */
export async function readOlderWorker(store: Store, now: number): Promise<string | undefined> {
  const live = (await readWorkers(store)).find(isOlderWorker);
  const entry = live ? undefined : await store.get(OLDER_WORKER_KEY);
  const seen = entry && readOr(entry, (bytes) => asSeen(decodeJson(bytes)));
  return seen && Math.abs(now - seen.at) < EXPECTED_MS ? seen.worker : live?.id;
}
