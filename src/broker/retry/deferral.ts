/**
 * Starts deferred runs. A new run of a task, as after a manual retry, must not overlap with what is
 * left of the old one. So it stays scheduled, without a slot or new permits, until these have
 * ended:
 *
 * - the tasks of its earlier runs, at any depth;
 * - the `onFailed` hooks of its own earlier failures, and those of the steps that it discards;
 * - with `unique.replace`, the tasks that it replaces, and their handlers if these still run.
 *
 * The commit that begins the run marks it `deferred` and writes the key `over/{id}`. While that key
 * exists, no task below can start, and the remaining ones are cancelled; workflows among them undo
 * their steps. The leading Beat, or workers if there is none, call {@link startDeferred} until
 * nothing is left. Then one commit deletes the key and lets the run start. Its worker checks hooks
 * and replaced tasks once more, and defers it again if it was started too early.
 *
 * Every write is guarded by the deferred state, so any number of processes may do this at once. A
 * tree that was read as ended stays so, because a parent that does not run creates and retries no
 * task. A person may retry a failed undo, but that counts as ended.
 */

import type { Clock } from "../../base/time/clock.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { del, type Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { deadlinesMoved } from "../../task/indexes/deadline-entries.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { awaitedKeyOf } from "../../task/read/awaited-keys.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { continuesAt, isUndoing } from "../../task/records/current.ts";
import {
  DISTANT_CHECK_MS,
  deferredUntil,
  toPending,
  toScheduled,
  waitingState,
} from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { treeStopWrite } from "../../task/steps/over.ts";
import { changedSpec } from "../moves/change-spec.ts";
import type { ReplacedWork } from "../moves/earlier-holders.ts";
import { move } from "../moves/move.ts";
import { stoppingSteps } from "../moves/stopping-steps.ts";
import { readAwaitedReplacedWork } from "../moves/wait-for-replaced.ts";
import { type ForgottenFailure, type ForgottenWork, forgottenWork } from "./forgotten-hooks.ts";
import { giveUpMissing, type MissingSince } from "./missing-hooks.ts";
import { awaitedHooks, stopHooks } from "./stop-hooks.ts";

/** What a deferred run waits for. Each list has at most {@link OPEN_MAX} tasks. */
export type Awaited =
  | { readonly is: "steps"; readonly steps: readonly StoredTask[] }
  | {
      readonly is: "hooks";
      /** The hooks of its own failures, which the commit that began the run has told to stop. */
      readonly own: readonly StoredTask[];
      readonly forgotten: readonly ForgottenFailure[];
    }
  | ReplacedWork
  | { readonly is: "nothing" };

/** Reads the first thing that a deferred run still waits for, in the order of the list above. */
export async function readAwaited(store: Store, task: StoredTask): Promise<Awaited> {
  const { spec } = task;
  const steps = await stoppingSteps(store, task, OPEN_MAX);
  if (steps.length > 0) return { is: "steps", steps };
  const own = await awaitedHooks(store, task, undefined);
  // A run that only undoes steps starts no step that could take the place of a forgotten one.
  const { failures: forgotten, open }: ForgottenWork = isUndoing(task.state)
    ? { failures: [] }
    : await forgottenWork(store, spec, OPEN_MAX);
  if (open) return { is: "steps", steps: [open] };
  if (own.length + forgotten.length > 0) return { is: "hooks", own, forgotten };
  const oldWork = await readAwaitedReplacedWork(store, task);
  return oldWork ?? { is: "nothing" };
}

/** Why a deferred run has not started. */
export interface StillDeferred {
  /** Some of the tasks below it that have not ended. */
  readonly steps: readonly string[];
  /** The keys to watch: nothing happens until one of them changes. If absent, check again soon. */
  readonly keys?: readonly string[] | undefined;
  /** It waits for hooks, so it also matters which workers are alive. */
  readonly needsWorkers?: true;
}

/** There is no key to watch, so the caller must poll. */
const CHECK_AGAIN_SOON: StillDeferred = { steps: [] };

/**
 * Starts a deferred run if it waits for nothing, and otherwise says what to watch. While it waits
 * for hooks, this also cancels those whose failures are being retried, and gives up on those that
 * no worker can run. `missingSince` remembers since when that is so; pass the same map each time.
 */
export async function startDeferred(
  store: Store,
  clock: Clock,
  task: StoredTask,
  missingSince: MissingSince,
): Promise<"started" | StillDeferred> {
  const awaited = await readAwaited(store, task);
  switch (awaited.is) {
    case "steps": {
      const steps = awaited.steps.map(({ id }) => id);
      return { steps, keys: steps.map(awaitedKeyOf) };
    }
    case "hooks": {
      const hooks = [...awaited.own, ...awaited.forgotten.flatMap((failure) => failure.hooks)];
      await cancelOldHooks(store, awaited.forgotten, clock.now());
      await giveUpMissing(store, clock, hooks, missingSince);
      const firstHookKeys = await keysOfOpenTree(store, hooks[0]?.id);
      // The first hook has just ended, or a timeout runs for a hook that no worker can run.
      if (!firstHookKeys || missingSince.size > 0) return CHECK_AGAIN_SOON;
      const watched = [...hooks, ...awaited.forgotten.map((failure) => failure.task)];
      const keys = [...firstHookKeys, ...watched.map(({ id }) => awaitedKeyOf(id))];
      return { steps: [], keys, needsWorkers: true };
    }
    case "replaced":
      return { steps: [], keys: await keysOfOpenTree(store, awaited.id) };
    case "zombie":
      return { steps: [], keys: awaited.keys };
    case "nothing": {
      const [result] = await store.commit([startPart(task, clock.now())]);
      return result?.applied ? "started" : CHECK_AGAIN_SOON;
    }
  }
}

/** Cancels the hooks of the failures that no longer count, because of a manual retry. */
async function cancelOldHooks(store: Store, failures: readonly ForgottenFailure[], at: number) {
  const retried = failures.filter(({ isRetried }) => isRetried);
  const parts = await readBounded(store, retried, ({ task }, store) =>
    stopHooks(store, task, at, undefined),
  );
  const changes = parts.flatMap(({ guards, writes }) => (writes[0] ? [{ guards, writes }] : []));
  if (changes.length > 0) await commitEach(store, changes);
}

/** The keys to watch for the end of a task and all tasks below it; `undefined` after that end. */
export async function keysOfOpenTree(
  store: Store,
  id: string | undefined,
): Promise<string[] | undefined> {
  const { task } = id === undefined ? {} : await readRecords(store, id);
  if (!task) return undefined;
  const hasEnded = task.state !== undefined && isFinal(task.state.state);
  const below = await stoppingSteps(store, task, 1);
  if (hasEnded && below.length === 0) return undefined;
  return [task, ...below].map((each) => awaitedKeyOf(each.id));
}

/** Most tasks that one check of a deferred run lists. */
export const OPEN_MAX = 100;

/**
 * The transaction that ends the deferral. The task becomes pending, or scheduled if it has a start
 * time of its own. Its total timeout begins now, except in a `loop`, as after `again()`.
 */
function startPart(task: StoredTask, at: number): Part {
  const deferredState = task.state as StateRecord;
  const { deferred = {} } = deferredState;
  const wanted = continuesAt(deferredState) ?? at;
  const dueAt = wanted > at ? wanted : undefined;
  const ready = toPending(deferredState, at, { waitsFor: undefined });
  const state = waitingState(ready, at, { dueAt, dated: true });
  const restartsTimeout = !deferred.loop && task.spec.deadlineAt !== undefined;
  const spec = restartsTimeout ? changedSpec(task, { readyAt: dueAt ?? at }) : task.spec;
  const deadlines = deadlinesMoved([task.spec, ready], [spec, state]);
  return move(task, state, { spec, also: [del(treeStopKey(task.id)), ...deadlines] });
}

/**
 * The `dueAt` of a deferred run is only the time of the Beat's next check. When it has come, this
 * transaction puts the check off again. compat(data): an older release may have deleted
 * `over/{id}`, and then it is written again.
 */
export async function stayDeferredPart(store: Store, task: StoredTask, now: number): Promise<Part> {
  const state = task.state as StateRecord;
  const over = await store.get(treeStopKey(task.id));
  const also = over ? [] : [treeStopWrite(task.id, now)];
  const deferral = deferredUntil(continuesAt(state), now + DISTANT_CHECK_MS, state.deferred?.loop);
  return move(task, toScheduled(state, state.at, { ...deferral, dated: state.dated }), { also });
}
