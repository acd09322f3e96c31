/**
 * Builds the writes for the tag index, by which tasks are listed and erased by tag.
 *
 * A task has one entry for each of its tags, except those that it inherits from its workflow. The
 * commit that gives the task a tag also writes the entry. The entry is deleted only some time after
 * the task, through a *cleanup entry* that lists its key (`cleanup.ts`). So the index may name
 * removed tasks but never lacks one, and readers must check each task that it names.
 */
import { put, type Write } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { stepTagPrefix, tagPosition, tagPrefix } from "../keys/tag-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { positionOf } from "../records/position.ts";
import { COMMON, type Decoder, decoder } from "../records/record-schema.ts";
import { encodeRecord, type SpecRecord } from "../records/records.ts";
import { ownTags } from "../tags.ts";
import { cleanupWrite } from "./cleanup.ts";

/**
 * A substitute tag for the task that runs an `onFailed` hook, if the commit that creates it is too
 * full for the entries of its real tags. Erasing by any tag also searches the tasks under this one.
 */
export const UNINDEXED = "etask:unindexed";

const decodeTagEntry: Decoder<{ readonly id: string }> = decoder(COMMON, { id: "id" });

/**
 * The writes that index a task's tags, except those that it had `before`. These are at most 9: one
 * for each of 8 tags, and the cleanup entry.
 */
export function tagWrites(spec: SpecRecord, before: readonly string[] = []): Write[] {
  const added = ownTags(spec).filter((tag) => !before.includes(tag));
  if (added.length === 0) return [];
  const { id, parent } = spec;
  // The task's sequence is a ULID, so the keys differ from those of a later task with the same id.
  const { sequence } = positionOf(spec, undefined);
  const position = parent ? `${id}#${sequence}` : tagPosition(spec.createdAt, sequence);
  const keys = [
    ...new Set(added.map((tag) => (parent ? stepTagPrefix : tagPrefix)(tag) + position)),
  ];
  const value = encodeRecord({ id });
  const cleanup = cleanupWrite(id, `tags${before.length}-${sequence}`, { keys });
  return [...keys.map((key) => put(key, value)), cleanup];
}

/** The task that an entry names; `undefined` if it is damaged, which is reported. */
export function idOfTagEntry(entry: Entry): string | undefined {
  return readOr(entry, decodeTagEntry)?.id;
}
