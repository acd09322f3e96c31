/**
 * Remembers under `ran/` the last task with a `unique` key whose work must not be repeated: it has
 * succeeded, or has begun under `atMostOnce`. A task that was enqueued by name before that one's
 * end needs this, because it learns its key only when a worker takes it (`unique-by-name.ts`).
 *
 * The commit that records the success or the begin writes the entry. It counts until its `until`,
 * and the Beat deletes it some time later.
 */
import { digestOf } from "../../base/values/digest.ts";
import { COMMIT_PARTS_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { del, keyUnchanged, put, type Write } from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { type ClaimOptions, isPlainUnique } from "../../task/define/claim.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";

/** An entry counts for as long as its task is kept, but at most for this long. */
const KEEP_MS_MAX = 86_400_000;

/**
 * `ran/{digest}`. The digest covers the tags of the definition, so tenants with the same key
 * share no entry. It also keeps the key and the tags out of an entry that outlives its task.
 */
export function ranKey({ name, unique, definedTags = [] }: SpecRecord): string {
  return `${PREFIX.ran}${digestOf([name, unique, definedTags])}`;
}

/**
 * The write of a task's entry, unless no call by name can get its key. `keepMs` is how long the
 * task is kept after `at`; omit it while the task runs.
 */
export function ranWrites(
  definition: Pick<ClaimOptions, "unique"> | undefined,
  spec: SpecRecord | undefined,
  at: number,
  keepMs: number = KEEP_MS_MAX,
): Write[] {
  if (spec?.unique === undefined || !isPlainUnique(definition?.unique)) return [];
  // Whoever keeps no tasks must not pay for entries. Under `atMostOnce`, the begin has written one.
  if (keepMs === 0) return spec.atMostOnce ? [del(ranKey(spec))] : [];
  const until = at + Math.min(keepMs, KEEP_MS_MAX);
  return [put(ranKey(spec), encodeRecord({ id: spec.id, until }))];
}

/** The id of the task that an entry names; `undefined` if the entry no longer counts. */
export function ranTaskIn(entry: Entry, now: number): string | undefined {
  const { id, until = 0 } = readOr(entry, decodeClaim) ?? {};
  return until > now ? id : undefined;
}

/** Deletes the entries that no longer count. */
export async function deleteOldRuns(store: Store, now: number, signal: AbortSignal): Promise<void> {
  const pages = pagesOf(new PageReader(store), prefixRange(PREFIX.ran), {
    limit: COMMIT_PARTS_MAX,
  });
  for await (const { entries } of pages) {
    if (signal.aborted) return;
    const parts = entries
      .filter((entry) => ranTaskIn(entry, now) === undefined)
      .map(({ key, modRevision }) => ({
        guards: [keyUnchanged(key, modRevision)],
        writes: [del(key)],
      }));
    if (parts.length > 0) await store.commit(parts);
  }
}
