/**
 * Decodes each record of a worker once for all rosters of the process. A record lists all task
 * types of its app, and each worker has the records of all. With a copy for each roster, the memory
 * of a process that has a worker for each task type would grow with the cube of their number.
 */
import { withOwnValue } from "../../store/entry.ts";
import type { Entry } from "../../store/store.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeWorker } from "../../task/records/process-records.ts";
import type { Peer } from "../take/arbiter/candidates.ts";

/** What a roster knows of one worker. Other rosters have the same object. */
export interface RosterEntry extends Peer {
  /**
   * The fields that decide which tasks the worker can take, as one string for comparison: its
   * queues, its task types (`kinds`), and whether it has slots.
   */
  readonly text: string;
  /** The stored form of `record`. */
  readonly bytes: Uint8Array;
}

/**
 * The entries that some roster still has, by key and revision: the watches of two rosters may be at
 * different versions of a record.
 */
const inUse = new Map<string, WeakRef<RosterEntry>>();
const unused = new FinalizationRegistry<string>((version) => {
  if (!inUse.get(version)?.deref()) inUse.delete(version);
});

/** Reads a worker's record; `undefined` if it is damaged. */
export function rosterEntryOf(entry: Entry): RosterEntry | undefined {
  const version = `${entry.key} ${entry.modRevision}`;
  const known = inUse.get(version)?.deref();
  // Another store, or this one after a restore, may have another record at the same revision.
  if (known && Buffer.compare(known.bytes, entry.value) === 0) return known;
  const decoded = decode(entry);
  if (!decoded) return undefined;
  inUse.set(version, new WeakRef(decoded));
  unused.register(decoded, version);
  return decoded;
}

function decode(entry: Entry): RosterEntry | undefined {
  const record = readOr(entry, decodeWorker);
  if (!record) return undefined;
  const teamId = [...record.kinds].sort().join(" ");
  const text = [record.queues.join(" "), teamId, record.concurrency > 0].join("/");
  return { record, teamId, text, bytes: withOwnValue(entry).value };
}
