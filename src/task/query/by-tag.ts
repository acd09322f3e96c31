/** Lists the top-level tasks of a tag, newest first. */
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, prefixEnd } from "../../store/range.ts";
import { idOfTagEntry } from "../indexes/tag-index.ts";
import { isTagPlace, tagPrefix } from "../keys/tag-keys.ts";
import { type IndexPart, type Listing, wrongCursor } from "./listing.ts";

/** A cursor is a place in the tag's index. */
export async function* byTag(listing: Listing): AsyncGenerator<IndexPart, void> {
  let { cursor } = listing;
  if (cursor !== undefined && !isTagPlace(cursor)) throw wrongCursor(cursor);
  const prefix = tagPrefix(listing.tag as string);
  const reader = new PageReader(listing.store);
  for (let limit = Math.min(listing.limit, RANGE_LIMIT_MAX); ; limit = RANGE_LIMIT_MAX) {
    const start = cursor === undefined ? prefix : afterKey(prefix + cursor);
    const page = await reader.range({ start, end: prefixEnd(prefix) }, { limit });
    const listed = page.entries.flatMap((entry) => {
      const id = idOfTagEntry(entry);
      const place = entry.key.slice(prefix.length);
      return id === undefined ? [] : [{ id, cursor: place, existedAt: entry.modRevision }];
    });
    cursor = page.more ? page.entries.at(-1)?.key.slice(prefix.length) : undefined;
    yield { listed, cursor, revision: page.revision, keys: page.entries.length };
  }
}
