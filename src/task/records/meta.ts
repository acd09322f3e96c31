import type { Clock } from "../../base/clock.ts";
import { EtaskError, RecordMalformedError } from "../../base/errors.ts";
import { keyAbsent, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { decodeMeta } from "./decode.ts";
import { encodeRecord, type MetaRecord } from "./records.ts";

/** Version of the key layout that this package reads and writes. */
export const SCHEMA_VERSION = 1;

/** The store has the key layout of another version of etask. Nothing was changed. */
export class SchemaVersionError extends EtaskError {
  readonly code = "SCHEMA_VERSION";
}

/**
 * Checks the store's layout version, and records it in a new store.
 *
 * @throws SchemaVersionError (`SCHEMA_VERSION`) when it is another version.
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when `meta` is not our record.
 */
export async function ensureSchema(store: Store, clock: Clock): Promise<void> {
  const entry = (await store.get(META_KEY)) ?? (await createMeta(store, clock));
  if (!entry) return;
  const { schema } = readMeta(entry);
  if (schema === SCHEMA_VERSION) return;
  throw new SchemaVersionError(
    `The store has layout version ${schema}; this etask reads version ${SCHEMA_VERSION}. ` +
      "Upgrade etask, or use another namespace or directory.",
  );
}

function readMeta(entry: Entry): MetaRecord {
  try {
    return decodeMeta(entry.value);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new RecordMalformedError(
      `The record ${META_KEY} is damaged or was not written by etask: ${reason} Nothing was ` +
        "changed. Use another namespace or directory, or restore this one from a backup.",
      { cause: error },
    );
  }
}

/** Creates the record; returns the existing one if another process was faster. */
async function createMeta(store: Store, clock: Clock) {
  const value = encodeRecord({ schema: SCHEMA_VERSION, createdAt: clock.now() });
  const [result] = await store.commit([
    {
      guards: [keyAbsent(META_KEY)],
      writes: [put(META_KEY, value)],
      otherwise: [META_KEY],
      witness: META_KEY,
    },
  ]);
  return result?.reads[0];
}
