/**
 * # Moving a store from a folder to PostgreSQL
 *
 * Revisions are data: they order a workflow's steps and signals, and are part of keys and values.
 * So entries are copied as they are stored, with their revisions, and no codec is involved.
 *
 * 1. **Mark** the source, which closes it. Then claim the target, which closes that.
 * 2. **Wait** until running producers have noticed the marker.
 * 3. **Copy** page by page, in place of what an earlier run has left.
 * 4. **Verify** each page. Then write the marker again: if that is the first revision since the
 *    copy began, the source is unchanged, and nobody has lifted the marker.
 * 5. **Open** the target.
 *
 * A run may die anywhere. The next one finds the copy's id in the marker and in the target, and
 * begins again at 1. Every run writes the marker with a guard, so only the latest can open the
 * target or lift the marker.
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
 * Moves the source to the target. Returns `undefined` if an earlier run has done so already.
 *
 * @throws StoreError saying what to do. A source that was marked stays so.
 */
export async function copyStore(copy: Copy): Promise<CopySize | undefined> {
  const { source, target, runtime } = copy;
  const { clock, random } = runtime;
  const meta = await readSourceMeta(source);
  requireSameTarget(copy, meta);
  if (isFinished(await target.state(META_KEY), meta)) return undefined;
  const run = { copyId: meta.marker?.copyId ?? random.hex(16), runId: random.hex(16) };
  // Producers fail for good at the marker, so whatever can be checked is checked before it.
  await target.claim(run, META_KEY, { dryRun: true });
  await requireStopped(source, clock);
  if (copy.dryRun) return measureSource(source, meta);

  const marked = withMarker(meta.unmarked, target.url, run.copyId);
  const markedAt = await replaceMeta(source, meta.revision, marked);
  await target.claim(run, META_KEY);
  await waitForProducers(copy);
  // One may have started just before the marker.
  await requireStopped(source, clock);

  // A lease that expired during the copy would look like a write.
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
 * Empties an unfinished target, and lifts the marker. Returns false if the source has none. With
 * `force`, the target is neither asked nor changed.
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

/** Whether the target is open, and is the store that the marked source once was. */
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
