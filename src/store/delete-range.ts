import { PART_OPS_MAX } from "./limits.ts";
import type { RangeSource } from "./page-reader.ts";
import { del, type Guard, type Part } from "./part.ts";
import type { KeyRange } from "./range.ts";
import type { Store } from "./store.ts";

/**
 * Deletes all entries of a range page by page, also while others write to it. `guards` apply to
 * each part; once they fail, the remaining entries stay. Entries are read from `source`.
 */
export async function deleteRange(
  store: Store,
  range: KeyRange,
  guards: readonly Guard[] = [],
  source: RangeSource = store,
): Promise<void> {
  for (let more = true; more; ) {
    const page = await source.range(range, { keysOnly: true });
    const keys = page.entries.map(({ key }) => key);
    const parts: Part[] = [];
    while (keys.length > 0) {
      parts.push({ guards, writes: keys.splice(0, PART_OPS_MAX).map(del) });
    }
    const results = parts.length > 0 ? await store.commit(parts) : [];
    more = page.more && results.every(({ applied }) => applied);
  }
}
