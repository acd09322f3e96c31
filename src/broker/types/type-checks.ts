/**
 * What a pause finds out about a task type. The caller may lack the type's code, as a command does,
 * so each check also asks the live workers and the store.
 */

import { firstFew } from "../../base/text/first-few.ts";
import { canRun } from "../../base/values/canvas-names.ts";
import { shown } from "../../base/values/options.ts";
import { listAll } from "../../coordination/follower.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { prefixRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { type Registry, UnknownTaskError } from "../../task/define/registry.ts";
import { hasDeadline } from "../../task/define/timeout.ts";
import { readPublished } from "../../task/enqueue/published-definition.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { taskNameOfHook } from "../../task/keys/hook-names.ts";
import { parseDeadlineKey } from "../../task/keys/keyspace.ts";
import { LANES_RANGE, parseLaneKey } from "../../task/keys/lane-keys.ts";
import { isId, requireTaskName } from "../../task/keys/names.ts";
import { kindsKnownTo, type LiveWorker } from "../../task/read/live-workers.ts";
import { readPausedTypes } from "../../task/read/paused-types.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { SchemaVersionError } from "../../task/records/meta.ts";

/** compat(live, 0.11): a worker that reads no more than this layout ignores paused types. */
const IGNORING_LAYOUT_MAX = 3;
/** How many of the store's next deadlines are searched for one that a call has set. */
const DEADLINES_READ_MAX = 200;

/** Where a type may be known. */
export interface TypeSources {
  readonly store: Store;
  readonly registry: Registry;
  readonly workers: readonly LiveWorker[];
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `name` may name a type or its hook. */
export function requireTypeName(name: unknown): void {
  requireTaskName((typeof name === "string" && taskNameOfHook(name)) || name);
}

/** @throws UnknownTaskError (`UNKNOWN_TASK`) unless something shows that the type exists. */
export async function requireKnownType(name: string, sources: TypeSources): Promise<void> {
  const { store, registry, workers } = sources;
  const known = new Set([...registry.names, ...registry.runnable.names, ...kindsKnownTo(workers)]);
  if (known.has(name) || (await readPublished(store, name))) return;
  const [lanes, { pauses }] = await Promise.all([
    listAll(store, LANES_RANGE),
    readPausedTypes(store),
  ]);
  const stored = lanes.entries.flatMap(({ key }) => parseLaneKey(key)?.name ?? []);
  const all = [...new Set([...pauses.keys(), ...known, ...stored])];
  if (all.includes(name)) return;
  throw new UnknownTaskError(
    `Unknown task type ${shown(name)}: neither this app nor a live worker has it, and the store ` +
      `has no record of it. Nothing was changed. Known task types: ${firstFew(all)}.`,
  );
}

/** @throws SchemaVersionError (`SCHEMA_VERSION`) if a worker would run the type although paused. */
export function requireNoOlderWorker(name: string, workers: readonly LiveWorker[]): void {
  const older = workers.filter(
    ({ layout = 1, kinds, queues }) =>
      layout <= IGNORING_LAYOUT_MAX && queues.length > 0 && canRun(kinds, name),
  );
  if (older.length === 0) return;
  const named = older.map(({ id, host, version }) => `${id} (etask ${version} on ${host})`);
  throw new SchemaVersionError(
    `Task type ${name} cannot be paused, because older workers would still run it: ` +
      `${firstFew(named)}. Nothing was changed. Upgrade or stop them, or pause the queue: ` +
      "etask queues pause QUEUE",
  );
}

/** Whether the type's definition has a deadline, or one of its tasks has one that passes soon. */
export async function hasDeadlines(name: string, sources: TypeSources): Promise<boolean> {
  const { store, registry, workers } = sources;
  const definition = registry.find(name);
  if (definition && hasDeadline(definition)) return true;
  if (workers.some(({ deadlines }) => deadlines?.includes(name))) return true;
  const page = await store.range(prefixRange(PREFIX.deadline), { limit: DEADLINES_READ_MAX });
  const ids = page.entries.flatMap(({ key }) => parseDeadlineKey(key)?.id ?? []);
  const found = await readBounded(store, ids, async (id, store) => {
    const { spec } = (isId(id) && (await readTask(store, id))) || {};
    return spec?.name === name && (spec.expiresAt ?? spec.deadlineAt) !== undefined;
  });
  return found.includes(true);
}
