/**
 * A deferred run stays scheduled until other tasks end (rule 12 of the workflow engine). It waits
 * for:
 *
 * - the tasks of its earlier runs, at any depth;
 * - the hooks of its own earlier failures (`stop-hooks.ts`), and those of its forgotten steps
 *   (`forgotten-hooks.ts`);
 * - the tasks that it replaces, and their running handlers (`moves/wait-for-replaced.ts`).
 *
 * The commit that begins the run makes it `deferred` and writes `over/{id}`. Together they are a
 * recorded intent, like the end of a workflow: no task below can be taken, and whoever follows the
 * key cancels those that are left. Workflows among them undo their steps. Meanwhile the run is
 * scheduled, so it has no slot and takes no permit. When all these tasks have ended, one commit
 * deletes the key and lets the run start. Its worker checks hooks and replaced tasks once more, and
 * defers it again if it was started early (`moves/defer.ts`).
 *
 * No task below can be created or retried by a parent that does not run, so a tree that was read
 * as ended stays so, except for a failed undo that a person retries, which counts as ended. Every
 * write is guarded by the deferred state, so any number of processes may do this at once: the
 * leading Beat does, and workers do if there is none (`deferred-runs.ts`).
 */

import type { Clock } from "../../base/time/clock.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { del, type Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { deadlinesMoved } from "../../task/indexes/deadline-entries.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { awaitedKeyOf } from "../../task/read/awaited-keys.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { isUndoing, ownDueAt } from "../../task/records/current.ts";
import {
  DISTANT_CHECK_MS,
  deferredUntil,
  toPending,
  toScheduled,
  waitingState,
} from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { overWrite } from "../../task/steps/over.ts";
import { changedSpec } from "../moves/change-spec.ts";
import type { OldWork } from "../moves/earlier-holders.ts";
import { move } from "../moves/move.ts";
import { stoppingSteps } from "../moves/stopping-steps.ts";
import { activeReplaced } from "../moves/wait-for-replaced.ts";
import { type ForgottenFailure, type ForgottenWork, forgottenWork } from "./forgotten-hooks.ts";
import { giveUpMissing, type MissingSince } from "./missing-hooks.ts";
import { awaitedHooks, stopHooks } from "./stop-hooks.ts";

/** What a deferred run waits for. Each list has at most {@link OPEN_MAX} tasks. */
export type Awaited =
  | { readonly is: "steps"; readonly steps: readonly StoredTask[] }
  | {
      readonly is: "hooks";
      /** Those of its own failures, which the commit that began the run has told to stop. */
      readonly own: readonly StoredTask[];
      readonly forgotten: readonly ForgottenFailure[];
    }
  | OldWork
  | { readonly is: "nothing" };

/** Reads what a deferred run waits for first. */
export async function readAwaited(store: Store, task: StoredTask): Promise<Awaited> {
  const { spec } = task;
  const steps = await stoppingSteps(store, task, OPEN_MAX);
  if (steps.length > 0) return { is: "steps", steps };
  const own = await awaitedHooks(store, task, undefined);
  // An undo starts no step that could take the place of a forgotten one.
  const { failures: forgotten, open }: ForgottenWork = isUndoing(task.state)
    ? { failures: [] }
    : await forgottenWork(store, spec, OPEN_MAX);
  if (open) return { is: "steps", steps: [open] };
  if (own.length + forgotten.length > 0) return { is: "hooks", own, forgotten };
  const oldWork = await activeReplaced(store, task);
  return oldWork ?? { is: "nothing" };
}

/** Why a deferred run has not started. */
export interface StillDeferred {
  /** Some of the tasks below it that have not ended. */
  readonly steps: readonly string[];
  /** Nothing happens until one of these changes (`AwaitedKeys`). Absent: check again soon. */
  readonly keys?: readonly string[] | undefined;
  /** It waits for hooks, so it also matters which workers are alive. */
  readonly needsWorkers?: true;
}

/**
 * Lets a deferred run start if it waits for nothing. Otherwise cancels the hooks of retried
 * failures, and stops waiting for those that no worker has. Pass the same `missingSince` each time.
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
      await stopTakenBack(store, awaited.forgotten, clock.now());
      await giveUpMissing(store, clock, hooks, missingSince);
      const first = await keysOfOpenTree(store, hooks[0]?.id);
      if (!first || missingSince.size > 0) return { steps: [] };
      const all = [...hooks, ...awaited.forgotten.map((failure) => failure.task)];
      const keys = [...first, ...all.map(({ id }) => awaitedKeyOf(id))];
      return { steps: [], keys, needsWorkers: true };
    }
    case "replaced":
      return { steps: [], keys: await keysOfOpenTree(store, awaited.id) };
    case "zombie":
      return { steps: [], keys: awaited.keys };
    case "nothing": {
      const [result] = await store.commit([startPart(task, clock.now())]);
      return result?.applied ? "started" : { steps: [] };
    }
  }
}

async function stopTakenBack(store: Store, failures: readonly ForgottenFailure[], at: number) {
  const takenBack = failures.filter(({ isTakenBack }) => isTakenBack);
  const parts = await readBounded(store, takenBack, ({ task }, store) =>
    stopHooks(store, task, at, undefined),
  );
  const changes = parts.flatMap(({ guards, writes }) => (writes[0] ? [{ guards, writes }] : []));
  if (changes.length > 0) await commitEach(store, changes);
}

/** The keys by which to await a task and all tasks below it; `undefined` if they have ended. */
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

function startPart(task: StoredTask, at: number): Part {
  const waits = task.state as StateRecord;
  const { deferred = {} } = waits;
  const wanted = ownDueAt(waits) ?? at;
  const dueAt = wanted > at ? wanted : undefined;
  const ready = toPending(waits, at, { waitsFor: undefined });
  const state = waitingState(ready, at, { dueAt, dated: true });
  const restartsTimeout = !deferred.loop && task.spec.deadlineAt !== undefined;
  const spec = restartsTimeout ? changedSpec(task, { readyAt: dueAt ?? at }) : task.spec;
  const deadlines = deadlinesMoved([task.spec, ready], [spec, state]);
  return move(task, state, { spec, also: [del(overKey(task.id)), ...deadlines] });
}

/**
 * The part for a deferred run whose `dueAt` has come: the next check is put off. compat(data): an
 * older release may have deleted `over/{id}`, and then it is written again.
 */
export async function stayDeferredPart(store: Store, task: StoredTask, now: number): Promise<Part> {
  const state = task.state as StateRecord;
  const over = await store.get(overKey(task.id));
  const also = over ? [] : [overWrite(task.id, now)];
  const deferral = deferredUntil(ownDueAt(state), now + DISTANT_CHECK_MS, state.deferred?.loop);
  return move(task, toScheduled(state, state.at, { ...deferral, dated: state.dated }), { also });
}
