/**
 * Lists the tasks that hold the permits of a limit, so that `why` can name who is in the way. A
 * handler "hangs" if it keeps running after its attempt has ended. It keeps its permit meanwhile.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { permitRange } from "../../task/keys/limit-keys.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { readOr, readRecords } from "../../task/read/task-reader.ts";
import {
  decodePermit,
  hasHolders,
  type LimitRecord,
  type PermitRecord,
} from "../../task/records/limit-record.ts";
import { isFinal } from "../../task/records/state.ts";
import { lentTo } from "../limits/lent-to.ts";

/** Most holders that are checked for hanging handlers. */
const READS_MAX = 20;

/** A task that holds a permit. */
export interface LimitHolder {
  readonly id: string;
  /** Names the worker in which the task's handler still runs, if its attempt has ended. */
  readonly hangsIn?: string;
}

/** The tasks that hold permits of a limit, or held them last; those with hanging handlers first. */
export async function holdersOf(
  store: Store,
  { name, key = "", kind }: Pick<LimitRecord, "name" | "key" | "kind">,
): Promise<LimitHolder[]> {
  const { entries } = await store.range(permitRange({ name, key }));
  const permits = entries.flatMap((entry) => readOr(entry, decodePermit) ?? []);
  // A worker may hold a permit itself, and lend it to one task after another. Such a permit has no
  // task id, so `lentTo` looks up the tasks that use it.
  const lent = (await lentTo(store, name, permits)).filter((each) => each.key === key);
  const ids = [...permits, ...lent].flatMap(({ id }) => id ?? []).sort();
  const all = ids.map((id) => ({ id }));
  // Only concurrency limits have permits that are held until the handler ends.
  if (!hasHolders({ kind })) return all;
  const checked = await readBounded(store, entries.slice(0, READS_MAX), async (entry, store) => {
    const permit = readOr(entry, decodePermit);
    if (permit?.id === undefined || !(await hangs(store, permit, kind))) return [];
    // Read the permit again: a task that ended normally between the two reads has returned it.
    return (await store.get(entry.key))?.modRevision === entry.modRevision ? [permit] : [];
  });
  const hanging = checked.flat();
  if (hanging.length === 0) return all;
  const live = await readWorkers(store);
  const first = hanging.map(({ id = "", worker }) => ({ id, hangsIn: workerText(worker, live) }));
  return [...first, ...all.filter(({ id }) => !hanging.some((each) => each.id === id))];
}

/** Names a worker by its host and process if it is among the `live` ones, or else by its id. */
export function workerText(id: string, live: readonly LiveWorker[]): string {
  const worker = live.find((each) => each.id === id);
  return worker ? `the worker on ${locationText(worker)}` : `worker ${id}`;
}

/**
 * Whether the permit is still held although its task no longer needs it. An `unfinished` limit is
 * needed until the task ends, and a `running` limit while the task runs on that worker.
 */
async function hangs(
  store: Store,
  { id = "", worker }: PermitRecord,
  kind: LimitRecord["kind"],
): Promise<boolean> {
  // A permit without a worker is held for a node or a map, not by a handler.
  if (!worker) return false;
  const { state } = await readRecords(store, id);
  if (kind === "unfinished") return !state || isFinal(state.state);
  return state?.state !== "running" || state.worker !== worker;
}
