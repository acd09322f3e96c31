/**
 * The tag index has one entry for each tag that a task has not inherited. The commit that gives the
 * task the tag writes it, and it is deleted some time after the task (`cleanup.ts`). So the index
 * never lacks a task, and readers check each one that it names.
 */
import { put, type Write } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { stepTagPrefix, tagPosition, tagPrefix } from "../keys/tag-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { positionOf } from "../records/position.ts";
import { COMMON, type Decoder, decoder } from "../records/record-members.ts";
import { encodeRecord, type SpecRecord } from "../records/records.ts";
import { ownTags } from "../tags.ts";
import { cleanupWrite } from "./cleanup.ts";

/**
 * The one tag under which a hook is indexed if its commit cannot hold the entries of its real tags.
 * Every erasure reads this index too.
 */
export const UNINDEXED = "etask:unindexed";

const decodeTagEntry: Decoder<{ readonly id: string }> = decoder(COMMON, { id: "id" });

/** The entries for the tags that a task did not have `before`: at most 9 writes. */
export function tagWrites(spec: SpecRecord, before: readonly string[] = []): Write[] {
  const added = ownTags(spec).filter((tag) => !before.includes(tag));
  if (added.length === 0) return [];
  const { id, parent } = spec;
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
