/**
 * `etask store copy`: moves an embedded store (a folder) to PostgreSQL.
 *
 * Entries are copied exactly as they are stored, with their revisions and without a codec.
 * Revisions must survive, because they order a workflow's steps and signals, and appear in keys and
 * values.
 *
 * 1. **Mark** the source: a marker in its `meta` record names the target and the copy's id, and
 *    makes apps refuse the source. Then claim the target, which locks it for this run.
 * 2. **Wait** until running producers have noticed the marker.
 * 3. **Copy** page by page, replacing what an earlier run has left in the target.
 * 4. **Verify** each page. Then write the marker again. If that write gets the very next revision
 *    after the one at which copying began, the source is unchanged, and still marked.
 * 5. **Open** the target for apps.
 *
 * A run may die anywhere. The next one finds the copy's id in the marker and in the target, and
 * begins again at 1. Every run writes the marker with a compare-and-swap, so only the latest run
 * can open the target or remove the marker.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { CopyTarget, TargetState } from "../../store/postgres/copy-target.ts";
import type { CopyRun } from "../../store/postgres/sql/copy-target.ts";
import type { Store } from "../../store/store.ts";
import { StoreRefusedError } from "../../store/store-errors.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeMeta } from "../../task/records/decode.ts";
import { withMarker } from "../../task/records/moved-marker.ts";
import {
  type CopySize,
  measureSource,
  NOTICE_MS,
  readSourceMeta,
  replaceMeta,
  requireStopped,
  type SourceMeta,
  type SourcePage,
  sourcePages,
} from "./source.ts";

const WAIT_STEP_MS = 500;

/** How far a stage is: `waiting` counts milliseconds, the others records. */
export interface CopyProgress {
  readonly stage: "waiting" | "copying" | "verifying";
  readonly done: number;
  readonly total: number;
}

/** The two stores, and how the copy runs. */
export interface Copy {
  readonly source: Store;
  readonly target: CopyTarget;
  readonly runtime: Runtime;
  /** Makes all checks, and changes nothing. */
  readonly dryRun?: boolean | undefined;
  readonly onProgress?: (progress: CopyProgress) => void;
}

/**
 * Moves the source to the target, and returns the size of the copy. Returns `undefined` if an
 * earlier run has done so already.
 *
 * @throws StoreError saying what to do. If the source was marked by then, it stays marked.
 */
export async function copyStore(copy: Copy): Promise<CopySize | undefined> {
  const { source, target, runtime } = copy;
  const { clock, random } = runtime;
  const meta = await readSourceMeta(source);
  requireSameTarget(copy, meta);
  if (isFinished(await target.state(META_KEY), meta)) return undefined;
  const run = { copyId: meta.marker?.copyId ?? random.hex(16), runId: random.hex(16) };
  // Producers fail permanently once they see the marker, so check all we can before writing it.
  await target.claim(run, META_KEY, { dryRun: true });
  await requireStopped(source, clock);
  if (copy.dryRun) return measureSource(source, meta);

  const marked = withMarker(meta.unmarked, target.url, run.copyId);
  const markedAt = await replaceMeta(source, meta.revision, marked);
  await target.claim(run, META_KEY);
  await waitForProducers(copy);
  // Check again, because a worker, Beat or agent may have started just before the marker.
  await requireStopped(source, clock);

  // Revoke all leases first. One that expired during the copy would look like a write.
  const size = await measureSource(source, meta, (lease) => source.revoke(lease));
  const revision = await currentRevision(source);
  await target.clear(run);
  await forEachPage(copy, meta, "copying", size, ({ entries }) => target.insert(run, entries));
  await forEachPage(copy, meta, "verifying", size, async (page) => {
    if (await target.has(run, page.range, page.entries)) return;
    throw (await currentRevision(source)) === revision ? mismatch(copy) : sourceChanged(copy);
  });
  const verifiedAt = await replaceMeta(source, markedAt, marked);
  if (verifiedAt !== revision + 1) throw sourceChanged(copy);
  await target.open(run, verifiedAt);
  return size;
}

/**
 * Undoes an unfinished copy: empties the target, and removes the marker from the source. Returns
 * false if the source has no marker. With `force`, the target is neither read nor changed.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) when the copy has finished.
 */
export async function abortCopy(copy: Copy, { force }: { force: boolean }): Promise<boolean> {
  const { source, target, runtime } = copy;
  const meta = await readSourceMeta(source);
  if (!meta.marker) return false;
  requireSameTarget(copy, meta);
  const state = force ? undefined : await target.state(META_KEY);
  if (state && isFinished(state, meta)) {
    throw new StoreRefusedError(
      `The copy to ${target.url} has finished, so tasks would run in both stores. Nothing was ` +
        "changed. If no process will use that schema again, add --force.",
    );
  }
  if (copy.dryRun) return true;
  if (state?.is === "unfinished" && state.copyId === meta.marker.copyId) {
    const run: CopyRun = { copyId: state.copyId, runId: runtime.random.hex(16) };
    await target.claim(run, META_KEY);
    await target.clear(run);
    await target.open(run, 0);
  }
  await replaceMeta(source, meta.revision, meta.unmarked);
  return true;
}

function requireSameTarget({ source, target }: Copy, { marker }: SourceMeta): void {
  if (!marker || marker.movedTo === target.url) return;
  throw new StoreRefusedError(
    `${source.url} is marked as moved to ${marker.movedTo}, not to ${target.url}. Run the command ` +
      "with that target: again to finish the copy, or with --abort to lift the mark.",
  );
}

/**
 * Whether the copy is complete: the source is marked, and the target is open and has the source's
 * `meta`, which is recognized by its creation time.
 */
function isFinished(state: TargetState, { marker, unmarked }: SourceMeta): boolean {
  if (!marker || state.is !== "used" || !state.value) return false;
  const copied = readOr({ key: META_KEY, value: state.value }, decodeMeta);
  return copied?.createdAt === decodeMeta(unmarked).createdAt;
}

async function waitForProducers({ runtime: { clock }, onProgress }: Copy): Promise<void> {
  const beganAt = clock.monotonic();
  for (let done = 0; done < NOTICE_MS; done = clock.monotonic() - beganAt) {
    onProgress?.({ stage: "waiting", done, total: NOTICE_MS });
    await clock.sleep(WAIT_STEP_MS);
  }
}

async function forEachPage(
  { source, onProgress }: Copy,
  meta: SourceMeta,
  stage: CopyProgress["stage"],
  { records: total }: CopySize,
  act: (page: SourcePage) => Promise<void>,
): Promise<void> {
  let done = 0;
  onProgress?.({ stage, done, total });
  for await (const page of sourcePages(source, meta)) {
    await act(page);
    done += page.entries.length;
    onProgress?.({ stage, done, total });
  }
}

function sourceChanged({ source }: Copy): StoreRefusedError {
  return new StoreRefusedError(
    `A process has written to ${source.url} during the copy, so the target stays closed. Stop ` +
      "all processes that use the folder, then run the command again.",
  );
}

function mismatch({ target }: Copy): StoreRefusedError {
  return new StoreRefusedError(
    `The copy in ${target.url} differs from the source, so it stays closed. Check that nothing ` +
      "else writes to its tables, then run the command again.",
  );
}
