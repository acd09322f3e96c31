/**
 * Finds out whether a change of a task was applied, after its answer was lost and the repeated
 * commit was refused.
 *
 * The store checks only the current value of the part's witness (`resolving-store.ts`). But a
 * retried task may run and fail again within a second, which overwrites the witness, and the caller
 * would then retry it twice. So this walks back through the witness's earlier values in the store's
 * history, and looks for the part's own.
 */

import type { Part } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import { isOwnValue } from "../../store/resolving-store.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";

const VALUES_MAX = 200;

/**
 * The revision at which `part` was applied, if that was after it was built and before its refusal.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) with `applied: "unknown"` if the store's
 *   history does not tell.
 */
export async function revisionOfEarlierCopy(
  store: Store,
  part: Part,
  { builtAt, refusedAt }: { readonly builtAt: Revision; readonly refusedAt: Revision },
): Promise<Revision | undefined> {
  if (part.witness === undefined) return undefined;
  let revision = refusedAt;
  for (let values = 0; values < VALUES_MAX; values += 1) {
    const page = await store.range(keyRange(part.witness), { revision }).catch(() => undefined);
    if (!page) break;
    const [entry] = page.entries;
    if (!entry || entry.modRevision <= builtAt) return undefined;
    if (isOwnValue(part, entry)) return entry.modRevision;
    revision = entry.modRevision - 1;
  }
  throw new StoreUnavailableError(
    "The store's answer was lost, and the change may have been made. Before you try again, " +
      "run: etask tasks get ID",
    "unknown",
  );
}
