/**
 * Creates the *hook* of a task: a separate task that runs the `onFailed` function of the definition
 * after the task has failed or expired.
 *
 * Every such end goes through `move.ts`, which builds the hook's spec with {@link hookFor} and adds
 * {@link hookWrites} to the *part* (the conditional transaction) that ends the task. That part
 * applies only if the task's state is unchanged, so each failure gets exactly one hook.
 *
 * The hook is a top-level task, so it outlives the failed task and its workflow. The failed state
 * lists the hook's id, so that a manual retry can stop the hook (`retry/stop-hooks.ts`).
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

/** Most writes of a part with a hook. Callers add more, as for held permits and agent calls. */
const WRITES_MAX = PART_OPS_MAX - 8;
/** Above this size, two encoded copies of a spec do not fit into one part. */
const COPIED_SPEC_BYTES_MAX = 400_000;

/**
 * Returns the task with `onFailed` set in its spec if the definition that workers have published in
 * the store has a hook. A hook (`hookOf`) gets no hook of its own.
 *
 * compat(data): the producer may not have known of the hook, because it had only the task's name or
 * a declaration, or ran an earlier release.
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

/**
 * Builds the spec of the hook for a task that moves to the state `end`; `undefined` if it needs
 * none. The hook gets the task's input and the failure. With `seeds`, it also gets a seed: a value
 * from which its idempotency keys are derived, and which is the same after a restore.
 */
export function hookFor(
  task: IndexedTask,
  end: StateRecord,
  seeds = false,
): SpecRecord | undefined {
  if (end.state !== "failed" && end.state !== "expired") return undefined;
  // A chunk handles several inputs of a map, so its input is a list, which the hook does not take.
  // `isWhole` is false if only a summary of the spec is known.
  if (!isWhole(task) || !task.onFailed || task.chunk) return undefined;
  const { id, input, headers, tags, retention } = task;
  const { queue, priority } = positionOf(task, end);
  const { error = expiredFailure(id) } = end;
  // A call from a user's transaction that was refused may have been stored without its input.
  const reason = task.dropped?.includes("the input") ? "invalid" : (end.reason ?? "error");
  const failure =
    end.state === "expired"
      ? ({ reason: "expired", error: expiredFailure(id) } as const)
      : { reason, error };
  // The id has the time of the failure and a digest of the failed run, so nothing in it is random.
  const runDigest = digestOf([id, sequenceOf(task), end.generation]).toUpperCase();
  const sequence = `${sequenceFloor(Math.floor(end.at))}${runDigest}`.slice(0, SEQUENCE_LENGTH);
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

/**
 * The writes that create a hook: its spec, its entry in the queue, and its entries in the tag
 * index. `others` are the writes that the part has already. If the tag entries do not fit beside
 * them, the hook is indexed under the single tag `UNINDEXED` instead.
 */
export function hookWrites(hook: SpecRecord, others: readonly Write[]): Write[] {
  const spec = withInputIfItFits(hook, others);
  const bytes = formatOf(spec).encode(spec);
  const ready = firstEntry(spec, bytes);
  const own = [put(taskKey(spec.id, "spec"), bytes), put(ready.key, ready.value())];
  const tags = tagWrites(spec);
  const tagsFit = tags.length <= 2 || others.length + own.length + tags.length <= WRITES_MAX;
  return [...own, ...(tagsFit ? tags : tagWrites({ ...spec, tags: [UNINDEXED] }))];
}

/**
 * Drops the hook's copy of the input if the same part also stores a large spec of the failed task.
 * The flag `uncopied` then tells the hook to read the input from that task.
 */
function withInputIfItFits(hook: SpecRecord, others: readonly Write[]): SpecRecord {
  const { input: _large, hookOf, ...rest } = hook;
  const writes = others.filter(({ key }) => hookOf && key === taskKey(hookOf.id, "spec"));
  if (!hookOf || partBytes({ guards: [], writes }) <= COPIED_SPEC_BYTES_MAX) return hook;
  return { ...rest, hookOf: { ...hookOf, uncopied: 1 } };
}
