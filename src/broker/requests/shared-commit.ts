/**
 * Carries out many enqueue requests for the same id or key with one commit.
 *
 * A request is a call made inside a user's database transaction. Requests with a common subject (a
 * task id, or a key such as that of `unique`) depend on each other, so each would need a commit of
 * its own. Here they run in order on a draft: a view of the store that keeps their writes in
 * memory, and sends them together at the end (`draft-store.ts`).
 *
 * The requests are split into *waves*, runs of requests without a common subject. For example, the
 * keys a, b, a, c give the waves [a, b] and [a, c]. A wave runs concurrently.
 *
 * This only saves commits. A request that fails here, or whose draft is not applied, is left to be
 * carried out by itself.
 */
import type { Entry, Store } from "../../store/store.ts";
import { taskRange } from "../../task/keys/keyspace.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import { DraftStore } from "./draft-store.ts";

/** With fewer waves, the reads of a draft cost more round trips than the draft saves. */
const WAVES_MIN = 3;
/** Most drafts that are tried. One is refused if, say, another process has the same requests. */
const REFUSALS_MAX = 3;

/** The request of an enqueue. */
export interface DraftableRequest {
  readonly entry: Entry;
  /** Its id, and then its claim if it has one. */
  readonly subjects: readonly string[];
  /** Carries out the request on a draft. Rejects unless the draft has deleted the request. */
  runOn(draft: DraftStore): Promise<unknown>;
}

/** Whether enough of these consecutive requests depend on each other. */
export function gainsBySharing(requests: readonly DraftableRequest[]): boolean {
  return wavesOf(requests).length >= WAVES_MIN;
}

/**
 * Carries out as many of the leading requests as one commit can, and returns those. No request goes
 * before an earlier one with its id or key. Throws what the store throws.
 */
export async function carryOutTogether<Request extends DraftableRequest>(
  store: Store,
  requests: readonly Request[],
): Promise<Request[]> {
  const waves = wavesOf(requests);
  for (let refusals = 0; refusals < REFUSALS_MAX; refusals += 1) {
    const draft = new DraftStore(store);
    // The first try trusts the caller's copies of the requests. After a refusal they are reread.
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

/** Fills the draft's cache with concurrent reads of what the enqueues would read one by one. */
async function readAhead(draft: DraftStore, requests: readonly DraftableRequest[]): Promise<void> {
  const ids = [...new Set(requests.flatMap(({ subjects }) => subjects.slice(0, 1)))];
  const keys = new Set(
    requests.flatMap(({ entry, subjects }) => [entry.key, ...subjects.slice(1)]),
  );
  await Promise.all([...keys, ...ids.map(removingKey)].map((key) => draft.get(key)));
  // Tasks are read after the claims, because an earlier read might miss the task that a claim
  // names.
  await Promise.all(ids.map((id) => draft.range(taskRange(id))));
}

/** Runs waves until a request fails or the draft is full. Returns the requests that succeeded. */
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
