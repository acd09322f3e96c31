/**
 * Creates the *hook* of a task: a separate task that runs the `onFailed` function of the definition
 * after the task has failed or expired.
 *
 * `move.ts` adds the hook to the part that ends the task. That part applies only if the task's
 * state is unchanged, so each failure gets exactly one hook.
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
import { firstWrites, type IndexedTask, isFullSpec } from "../../task/records/index-entries.ts";
import { positionOf, sequenceOf } from "../../task/records/position.ts";
import type { HookRecord, SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { seedOfHook } from "../../task/steps/seeds.ts";

/** Room for the writes that callers add to the part later, as for held permits and agent calls. */
const SPARE_WRITES = 8;
/** The tag index needs this many writes for one tag, so `UNINDEXED` would save nothing. */
const ONE_TAG_WRITES = 2;
/** Above this size, two encoded copies of a spec do not fit into one part. */
const COPIED_SPEC_BYTES_MAX = 400_000;

/**
 * Returns the task with `onFailed` set in its spec if it should have a hook. Workers publish that
 * with each definition in the store. A hook (`hookOf`) gets no hook of its own.
 *
 * compat(data): the spec lacks the flag if its producer did not have the task's code, or ran an
 * earlier release.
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
 * none. The hook gets the task's input and the failure.
 *
 * With `storeHasSeeds`, the hook's idempotency keys derive from a seed, not from its id and time.
 * So they repeat if the task fails again after a restore from a backup (`task/steps/seeds.ts`).
 */
export function hookFor(
  task: IndexedTask,
  end: StateRecord,
  storeHasSeeds = false,
): SpecRecord | undefined {
  if (end.state !== "failed" && end.state !== "expired") return undefined;
  // A chunk handles several inputs of a map, so its input is a list, which the hook does not take.
  if (!isFullSpec(task) || !task.onFailed || task.chunk) return undefined;
  const { id, input, headers, tags, retention, collected } = task;
  const { queue, priority } = positionOf(task, end);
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
    ...((storeHasSeeds || task.seed !== undefined) && seedOfHook(task, generationOf(end))),
    hookOf: { id, ...failureForHook(task, end), ...(collected && { collected }) },
  };
}

function failureForHook({ id, dropped }: SpecRecord, end: StateRecord): Omit<HookRecord, "id"> {
  if (end.state === "expired") return { reason: "expired", error: expiredFailure(id) };
  const { error = expiredFailure(id) } = end;
  // An invalid enqueue in a user's transaction is stored as a failed task, and `dropped` lists what
  // could not be stored of it (`requests/refuse-request.ts`).
  return { reason: dropped?.includes("the input") ? "invalid" : (end.reason ?? "error"), error };
}

/**
 * The writes that create a hook: its spec, its entry in the queue, and its entries in the tag
 * index. `others` are the writes that the part has already. If the tag entries do not fit beside
 * them, the hook is indexed under the single tag `UNINDEXED` instead.
 */
export function hookWrites(hook: SpecRecord, others: readonly Write[]): Write[] {
  const spec = withInputIfItFits(hook, others);
  const bytes = formatOf(spec).encode(spec);
  const writes = [put(taskKey(spec.id, "spec"), bytes), ...firstWrites(spec, bytes)];
  const tags = tagWrites(spec);
  const room = PART_OPS_MAX - SPARE_WRITES - others.length - writes.length;
  const tagsFit = tags.length <= Math.max(room, ONE_TAG_WRITES);
  return [...writes, ...(tagsFit ? tags : tagWrites({ ...spec, tags: [UNINDEXED] }))];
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
