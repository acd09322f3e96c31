/** Reads what the live workers and Beats declare. */
import { digestOf } from "../../base/values/digest.ts";
import type { Store } from "../../store/store.ts";
import { DECLARING_BEATS_RANGE, definitionKey } from "../../task/keys/definition-keys.ts";
import { LEADER_KEY } from "../../task/keys/keyspace.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readNamed, readOr } from "../../task/read/task-reader.ts";
import { type Declarations, decodeDeclaringBeat } from "../../task/records/declarations.ts";
import { decodeLeader } from "../../task/records/decode-members.ts";
import type { Knowledge } from "../../task/records/member-records.ts";
import { type Declarer, declarationOf } from "./rule.ts";

/** The digest of a task type that has only the defaults. */
export const DEFAULTS_HASH: string = digestOf({});

/** compat(live, 0.5): a process that reads no newer layout does not publish its declarations. */
const OLDER_LAYOUT = 2;

/** The declarations of all live workers and Beats. */
export interface LiveDeclarers {
  /** By the key of the record that they declare. */
  readonly byKey: ReadonlyMap<string, readonly Declarer[]>;
  /** A worker that does not publish its declarations. */
  readonly olderWorker: string | undefined;
}

/** Reads the workers and the Beats that declare something, each in one list. */
export async function readDeclarers(store: Store): Promise<LiveDeclarers> {
  const [workers, beats] = await Promise.all([
    readWorkers(store),
    readNamed(store, DECLARING_BEATS_RANGE, decodeDeclaringBeat),
  ]);
  const byKey = new Map<string, Declarer[]>();
  const add = (process: string, declares: Declarations) => {
    for (const [key, declaration] of Object.entries(declares)) {
      const declarers = byKey.get(key) ?? [];
      declarers.push({ ...declaration, process });
      byKey.set(key, declarers);
    }
  };
  // A worker's record leaves out the task types that have only ever had the defaults.
  const defaults = declarationOf({ hash: DEFAULTS_HASH });
  for (const { id, kinds, declares } of workers) {
    const types = Object.fromEntries(kinds.map((name) => [definitionKey(name), defaults]));
    add(`worker ${id}`, { ...types, ...declares });
  }
  for (const { host, pid, declares } of beats.values()) {
    add(`the Beat in process ${pid} on ${host}`, declares);
  }
  const older = workers.find(isOlder);
  return { byKey, olderWorker: older && `worker ${older.id}` };
}

/** A process that does not publish its declarations. Of such Beats, only a leader has a record. */
export async function olderProcess(store: Store, live: LiveDeclarers): Promise<string | undefined> {
  if (live.olderWorker !== undefined) return live.olderWorker;
  const entry = await store.get(LEADER_KEY);
  const leader = entry && readOr(entry, decodeLeader);
  return leader && isOlder(leader) ? "the leading Beat" : undefined;
}

function isOlder({ layout = 1 }: Knowledge): boolean {
  return layout <= OLDER_LAYOUT;
}
