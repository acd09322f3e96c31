/**
 * The record of the paused task types. It lies among the settings of queues, under a name that no
 * queue can have, so workers get it from the read and the watch that they make anyway.
 */

import type { Entry, Revision, Store } from "../../store/store.ts";
import { PAUSED_TYPES_KEY } from "../keys/keyspace.ts";
import type { PauseRecord } from "../records/queue-record.ts";
import { COMMON, type Decoder, decoder, typeGuardFor } from "../records/record-schema.ts";
import { readOr } from "./task-reader.ts";

/** `queue/*`: the pauses by task type. It is absent until the first pause, and never deleted. */
export interface PausedTypesRecord {
  readonly types: Readonly<Record<string, PauseRecord>>;
}

/** The paused task types, and the revision that wrote them; 0 without a record. */
export interface PausedTypes {
  readonly pauses: ReadonlyMap<string, PauseRecord>;
  readonly revision: Revision;
}

const isPause = typeGuardFor(COMMON, { at: "number", by: "text?", reason: "text?" });
const isPauses = (value: unknown) =>
  value !== null && typeof value === "object" && Object.values(value).every(isPause);
const decodePausedTypes: Decoder<PausedTypesRecord> = decoder(
  { ...COMMON, pauses: isPauses },
  { types: "pauses" },
);

/** The paused types in an entry; a damaged record is reported and counts as empty. */
export function pausedTypesIn(entry: Entry | undefined): PausedTypes {
  const record = entry && readOr(entry, decodePausedTypes);
  const pauses = new Map(Object.entries(record?.types ?? {}));
  return { pauses, revision: entry?.modRevision ?? 0 };
}

/** Reads the paused task types. */
export async function readPausedTypes(store: Pick<Store, "get">): Promise<PausedTypes> {
  return pausedTypesIn(await store.get(PAUSED_TYPES_KEY));
}
