/** Reads what the live workers and Beats declare. */
import { digestOf } from "../../base/values/digest.ts";
import type { Store } from "../../store/store.ts";
import { DECLARING_BEATS_RANGE, definitionKey } from "../../task/keys/definition-keys.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { type Declarations, decodeDeclaringBeat } from "../../task/records/declarations.ts";
import { type Declarer, declarationOf } from "./rule.ts";

/** The digest of a task type that has only the defaults. */
export const DEFAULTS_HASH: string = digestOf({});

/** The declarations of all live workers and Beats, by the key of the record that they declare. */
type LiveDeclarers = ReadonlyMap<string, readonly Declarer[]>;

/** Whether a live worker or Beat declares the record with this key. */
export type IsDeclared = (key: string) => Promise<boolean>;

/** For one operation on many records: the declarers are read once, when they are first needed. */
export function declaredIn(store: Store): IsDeclared {
  let declarers: Promise<LiveDeclarers> | undefined;
  return async (key) => {
    declarers ??= readDeclarers(store);
    return (await declarers).has(key);
  };
}

/** A worker as {@link Declarer.process} names it. */
export function processOf({ id }: { readonly id: string }): string {
  return `worker ${id}`;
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
    add(processOf({ id }), { ...types, ...declares });
  }
  for (const { host, pid, declares } of beats.values()) {
    add(`the Beat in process ${pid} on ${host}`, declares);
  }
  return byKey;
}
