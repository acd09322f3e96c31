/**
 * Lets enqueues of one id or key share a commit. Each depends on the one before, so they run in
 * order on a draft (`draft-store.ts`). This only saves commits: a request that fails here, or whose
 * draft is not applied, is left to be carried out by itself.
 */
import type { Entry, Store } from "../../store/store.ts";
import { taskRange } from "../../task/keys/keyspace.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import { DraftStore } from "./draft-store.ts";

/**
 * A wave is a run of independent requests. With fewer, the reads of a draft cost more round trips
 * than it saves.
 */
const WAVES_MIN = 3;
/** Another process may be carrying out the same requests. */
const REFUSALS_MAX = 3;

/** The request of an enqueue. */
export interface DraftableRequest {
  readonly entry: Entry;
  /** Its id, and then its claim if it has one. */
  readonly subjects: readonly string[];
  /** Carries it out on a draft. Rejects unless the request is gone there. */
  runOn(draft: DraftStore): Promise<unknown>;
}

/** Whether enough of these consecutive requests depend on each other. */
export function gainsBySharing(requests: readonly DraftableRequest[]): boolean {
  return wavesOf(requests).length >= WAVES_MIN;
}

/**
 * Carries out the first of consecutive requests with one commit, and returns those that are gone.
 * No request goes before an earlier one with its id or key. Throws what the store does.
 */
export async function carryOutTogether<Request extends DraftableRequest>(
  store: Store,
  requests: readonly Request[],
): Promise<Request[]> {
  const waves = wavesOf(requests);
  for (let refusals = 0; refusals < REFUSALS_MAX; refusals += 1) {
    const draft = new DraftStore(store);
    if (refusals === 0) for (const { entry } of requests) draft.assume(entry);
    await readAhead(draft, requests);
    const done = await runWaves(draft, waves);
    if (await draft.send()) return done;
  }
  return [];
}

/** Splits requests wherever a subject repeats. Those of a wave can run at once. */
function wavesOf<Request extends DraftableRequest>(requests: readonly Request[]): Request[][] {
  const waves: Request[][] = [[]];
  const busy = new Set<string>();
  for (const request of requests) {
    if (request.subjects.some((each) => busy.has(each))) {
      waves.push([]);
      busy.clear();
    }
    waves.at(-1)?.push(request);
    for (const each of request.subjects) busy.add(each);
  }
  return waves;
}

/** Reads at once what the enqueues would read one after another. */
async function readAhead(draft: DraftStore, requests: readonly DraftableRequest[]): Promise<void> {
  const ids = [...new Set(requests.flatMap(({ subjects }) => subjects.slice(0, 1)))];
  const keys = new Set(
    requests.flatMap(({ entry, subjects }) => [entry.key, ...subjects.slice(1)]),
  );
  await Promise.all([...keys, ...ids.map(removingKey)].map((key) => draft.get(key)));
  // After the claims, because an older read might miss the task that one of them names.
  await Promise.all(ids.map((id) => draft.range(taskRange(id))));
}

async function runWaves<Request extends DraftableRequest>(
  draft: DraftStore,
  waves: readonly Request[][],
): Promise<Request[]> {
  const done: Request[] = [];
  for (const wave of waves) {
    const outcomes = await Promise.allSettled(wave.map((request) => request.runOn(draft)));
    const gone = wave.filter((_, index) => outcomes[index]?.status === "fulfilled");
    done.push(...gone);
    if (gone.length < wave.length || draft.isFull) break;
  }
  return done;
}
