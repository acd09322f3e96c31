/**
 * Creates the task that runs `onFailed`, in the part that ends a task as failed or expired.
 *
 * Every such end goes through `move.ts`, which calls this. The part is guarded by the state that it
 * replaces, so each failure gets one hook. The hook is a top-level task, which outlives the failed
 * one and its workflow. The failed state lists it, for `retry/stop-hooks.ts`.
 */
import { digestOf } from "../../base/values/digest.ts";
import { PART_OPS_MAX, partBytes } from "../../store/limits.ts";
import { put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { type FindPublished, publishedOnce } from "../../task/enqueue/published-definition.ts";
import { expiredFailure } from "../../task/failure.ts";
import { tagWrites, UNINDEXED } from "../../task/indexes/tag-index.ts";
import { HOOK_ID_PREFIX, hookNameOf } from "../../task/keys/hook-names.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { SEQUENCE_LENGTH, sequenceFloor } from "../../task/keys/ready-keys.ts";
import { generationOf } from "../../task/records/current.ts";
import { firstEntry, type IndexedTask, isWhole } from "../../task/records/index-entries.ts";
import { positionOf, sequenceOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { seedOfHook } from "../../task/steps/seeds.ts";

/** Callers add writes to the part, such as those for held permits and agent calls. */
const WRITES_MAX = PART_OPS_MAX - 8;
/** Above this size, two encoded copies of a spec do not fit into one part. */
const TWICE_BYTES_MAX = 400_000;

/**
 * The task with the hook that workers have published. compat(data): its producer may not have known
 * the hook: it had only a name or a declaration, or an earlier release.
 */
export async function withPublishedHook<Task extends { readonly spec: SpecRecord }>(
  store: Store,
  task: Task,
  find: FindPublished = publishedOnce(store),
): Promise<Task> {
  const { spec } = task;
  if (spec.onFailed || spec.hookOf) return task;
  const published = await find(spec.name);
  return published?.onFailed ? { ...task, spec: { ...spec, onFailed: 1 } } : task;
}

/** The spec of the hook for this move; `undefined` if it needs none. `seeds`: it gets a seed. */
export function hookFor(
  task: IndexedTask,
  end: StateRecord,
  seeds = false,
): SpecRecord | undefined {
  if (end.state !== "failed" && end.state !== "expired") return undefined;
  // The input of a chunk is not that of its type.
  if (!isWhole(task) || !task.onFailed || task.chunk) return undefined;
  const { id, input, headers, tags, retention } = task;
  const { queue, priority } = positionOf(task, end);
  const { error = expiredFailure(id) } = end;
  // A refused call may have lost its input.
  const reason = task.dropped?.includes("the input") ? "invalid" : (end.reason ?? "error");
  const failure =
    end.state === "expired"
      ? ({ reason: "expired", error: expiredFailure(id) } as const)
      : { reason, error };
  const run = digestOf([id, sequenceOf(task), end.generation]).toUpperCase();
  const sequence = `${sequenceFloor(Math.floor(end.at))}${run}`.slice(0, SEQUENCE_LENGTH);
  return {
    id: `${HOOK_ID_PREFIX}${sequence}`,
    name: hookNameOf(task.name),
    queue,
    priority,
    input,
    ...(headers && { headers }),
    ...(tags && { tags }),
    ...(retention && { retention }),
    createdAt: end.at,
    ...((seeds || task.seed !== undefined) && seedOfHook(task, generationOf(end))),
    hookOf: { id, ...failure },
  };
}

/** The writes that create a hook, in a part that has these `others`. */
export function hookWrites(hook: SpecRecord, others: readonly Write[]): Write[] {
  const spec = fitting(hook, others);
  const bytes = formatOf(spec).encode(spec);
  const ready = firstEntry(spec, bytes);
  const own = [put(taskKey(spec.id, "spec"), bytes), put(ready.key, ready.value())];
  const tags = tagWrites(spec);
  const tagsFit = tags.length <= 2 || others.length + own.length + tags.length <= WRITES_MAX;
  return [...own, ...(tagsFit ? tags : tagWrites({ ...spec, tags: [UNINDEXED] }))];
}

/** Drops the hook's copy of the input if the same part also stores a large spec of the task. */
function fitting(hook: SpecRecord, others: readonly Write[]): SpecRecord {
  const { input: _large, hookOf, ...rest } = hook;
  const writes = others.filter(({ key }) => hookOf && key === taskKey(hookOf.id, "spec"));
  if (!hookOf || partBytes({ guards: [], writes }) <= TWICE_BYTES_MAX) return hook;
  return { ...rest, hookOf: { ...hookOf, uncopied: 1 } };
}
