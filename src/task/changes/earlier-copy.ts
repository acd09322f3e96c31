/**
 * Finds out whether a change was applied, after its answer was lost and the repeated commit was
 * refused.
 *
 * The store checks only the current value of the part's witness (`resolving-store.ts`). But a
 * retried task may run and fail again within a second, which overwrites the witness, and the caller
 * would then retry it twice. A limit's change would overwrite that of the next operator. So this
 * walks back through the witness's earlier values in the store's history, and looks for the part's
 * own.
 */

import type { Part } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import { isOwnValue } from "../../store/resolving-store.ts";
import type { PartResult, Revision, Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";

const VALUES_MAX = 200;

/** The change whose outcome is in question. */
export interface SentChange {
  /** The key whose history tells. Default: the part's witness. */
  readonly key?: string | undefined;
  /** The revision as of which the part was built. */
  readonly builtAt: Revision;
  /** Whether the key existed then. If it has been deleted since, its history has a gap. */
  readonly existed?: boolean;
  /** The command that shows the outcome. */
  readonly command: string;
}

/**
 * The revision at which `part` was applied, by the commit with this result or by an earlier copy.
 * If it is `undefined`, the caller may build the change anew.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) with `applied: "unknown"` if the store's
 *   history does not tell.
 */
export async function revisionOfAnyCopy(
  store: Store,
  part: Part,
  result: PartResult | undefined,
  { key = part.witness, builtAt, existed, command }: SentChange,
): Promise<Revision | undefined> {
  if (result?.applied) return result.revision;
  if (!result?.resent || key === undefined) return undefined;
  const isDeletion = part.writes.some((write) => write.op === "delete" && write.key === key);
  let { revision } = result;
  for (let values = 0; values < VALUES_MAX; values += 1) {
    const page = await store.range(keyRange(key), { revision }).catch(() => undefined);
    if (!page) break;
    const [entry] = page.entries;
    if (!entry && existed) {
      if (isDeletion) return revision;
      break;
    }
    if (!entry || entry.modRevision <= builtAt) return undefined;
    if (isOwnValue(part, entry)) return entry.modRevision;
    revision = entry.modRevision - 1;
  }
  throw new StoreUnavailableError(
    "The store's answer was lost, and the change may have been made. Before you try again, " +
      `run: ${command}`,
    "unknown",
  );
}

/**
 * Commits an operator's change of one record, which the part's first write puts or deletes.
 * `readAt` is that record's revision as it was read, or 0. Returns like {@link revisionOfAnyCopy}.
 */
export async function commitOnce(
  store: Store,
  part: Part,
  readAt: Revision,
  command: string,
): Promise<Revision | undefined> {
  const [result] = await store.commit([part]);
  const doubt = { key: part.writes[0]?.key, builtAt: readAt, existed: readAt > 0, command };
  return await revisionOfAnyCopy(store, part, result, doubt);
}
