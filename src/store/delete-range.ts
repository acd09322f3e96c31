import { PART_OPS_MAX } from "./limits.ts";
import type { RangeSource } from "./page-reader.ts";
import { del, type Guard, type Part } from "./part.ts";
import type { KeyRange } from "./range.ts";
import type { Store } from "./store.ts";

/**
 * Deletes all keys in a range, page by page, and works even while others write to the range. The
 * deletion is not atomic: each page is split into parts of limited size.
 *
 * `guards` are conditions that every part checks. Once they fail, the deletion stops and the
 * remaining keys stay. The keys are listed through `source`, which is normally the store itself.
 */
export async function deleteRange(
  store: Store,
  range: KeyRange,
  guards: readonly Guard[] = [],
  source: RangeSource = store,
): Promise<void> {
  for (let more = true; more;) {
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
