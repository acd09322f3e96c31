/**
 * Reads which schedules, limits and task types the live workers and Beats ("declarers") have in
 * their code. Each publishes a digest of each definition, under the store key of its record. That
 * shows whether they all agree on a definition, or whether any still declares a record.
 */
import { digestOf } from "../../base/values/digest.ts";
import type { Store } from "../../store/store.ts";
import { DECLARING_BEATS_RANGE, definitionKey } from "../../task/keys/definition-keys.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { type Declarations, decodeDeclaringBeat } from "../../task/records/declarations.ts";
import { type Declarer, declarationOf } from "./rule.ts";

/** The digest of a task type that has only the defaults. */
export const DEFAULTS_HASH: string = digestOf({});

/** By the key of the record that they declare. */
type LiveDeclarers = ReadonlyMap<string, readonly Declarer[]>;

/** Whether a live worker or Beat declares the record with this key. */
export type IsDeclared = (key: string) => Promise<boolean>;

/** Creates an `IsDeclared` for one operation on many records. It reads once, on first use. */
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

/**
 * Reads the declarations of all live workers and Beats, with one range read for each group. A
 * caller that has just read the workers passes them.
 */
export async function readDeclarers(
  store: Store,
  liveWorkers?: readonly LiveWorker[],
): Promise<LiveDeclarers> {
  const [workers, beats] = await Promise.all([
    liveWorkers ?? readWorkers(store),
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
  // A worker lists all its task types in `kinds`, but leaves out of `declares` those that have only
  // ever had the default options. These count as declared with the defaults.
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
