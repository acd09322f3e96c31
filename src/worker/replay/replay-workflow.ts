/** Replays one stored workflow without effects, and says what a deploy of that code would do. */

import { onAbort } from "../../base/async/aborted.ts";
import { createDeferred } from "../../base/async/deferred.ts";
import { isEtaskError } from "../../base/errors.ts";
import type { EncodedStore } from "../../store/views.ts";
import { decodingStore } from "../../task/codec/decoding-store.ts";
import type { Host } from "../../task/define/bindings.ts";
import { resolveIsolate } from "../../task/define/isolate.ts";
import type { RunnableTasks } from "../../task/define/registry.ts";
import { type ReplayMode, replayOptionOf } from "../../task/define/replay.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { hasLateSteps } from "../steps/engine/divergence-records.ts";
import { callDry } from "./dry-call.ts";
import { type DryDeps, DryHost } from "./dry-host.ts";
import { isolated, missingHandler, type ReplayProblem } from "./problem.ts";
import { Snapshot } from "./snapshot.ts";

/** A compaction may remove the revision at which a workflow is being read. */
const TRIES_MAX = 3;

/** The store and the code of a replay. */
export interface ReplayDeps extends DryDeps {
  readonly store: EncodedStore;
  readonly tasks: Pick<RunnableTasks, "find">;
  /** The app's `replay` option. */
  readonly replay: ReplayMode | undefined;
  readonly signal: AbortSignal;
  /** Called when only time has to pass for a divergence to be certain. `bytes` have been read. */
  readonly onIdle?: (bytes: number) => void;
  /** Runs users' code so that its writes are discarded. */
  around(call: (app: Host) => Promise<void>): Promise<void>;
}

/** What the replay of one workflow has found. */
export interface ReplayVerdict {
  readonly problem: ReplayProblem | undefined;
  /** Some of its steps follow I/O of the handler, so a change there would go unnoticed. */
  readonly isUnchecked?: boolean;
}

/** Whether a task is an unfinished workflow whose history can be judged. */
export function isReplayable({ spec, state, cancel }: StoredTask): boolean {
  if (!hasSteps(state) || isFinal(state.state) || spec.chunk) return false;
  // A handler that is being cancelled skips events, and records that only when it ends.
  return !cancel || isUndoing(state);
}

/**
 * Resolves to `undefined` if the workflow has ended meanwhile.
 *
 * @throws the store's error, or the reason of the signal.
 */
export async function replayWorkflow(
  deps: ReplayDeps,
  id: string,
): Promise<(ReplayVerdict & { readonly name: string }) | undefined> {
  for (let tries = 1; ; tries += 1) {
    const stored = await readTask(deps.store, id);
    if (!stored || !isReplayable(stored)) return undefined;
    try {
      return { name: stored.spec.name, ...(await judge(deps, stored)) };
    } catch (error) {
      if (tries === TRIES_MAX || !isEtaskError(error) || error.code !== "HISTORY_LOST") throw error;
    }
  }
}

async function judge(deps: ReplayDeps, stored: StoredTask): Promise<ReplayVerdict> {
  const { name } = stored.spec;
  const task = deps.tasks.find(name);
  if (!task) return { problem: missingHandler(name) };
  if (resolveIsolate(task.isolate)) return { problem: isolated(name) };
  const { replay = deps.replay } = replayOptionOf(task);
  const ignoresWaits = replay !== "strict";
  const found = await replayOnce(deps, task, stored, { isStrict: true, ignoresWaits });
  if (found.problem?.effect !== "pause" || replay === "strict") return found;
  // What happens without the option depends on the case, so the engine is asked again.
  const lenient = await replayOnce(deps, task, stored, { isStrict: false, ignoresWaits });
  return { ...found, problem: { ...found.problem, effect: lenient.problem?.effect ?? "continue" } };
}

async function replayOnce(
  deps: ReplayDeps,
  task: RegisteredTask,
  stored: StoredTask,
  mode: Pick<DryHost, "isStrict" | "ignoresWaits">,
): Promise<ReplayVerdict> {
  deps.signal.throwIfAborted();
  const { promise, resolve: end, reject } = createDeferred<ReplayProblem | undefined>();
  const encodedStore = new Snapshot(deps.store, stored.readRevision, reject);
  const store = decodingStore(encodedStore, deps.coder, ({ message }) => {
    end({ problem: "unreadable", effect: "wait", message });
    return new Promise(() => {});
  });
  const ended = new AbortController();
  let isUnchecked = false;
  const play = async () => {
    const decoded = await readTask(store, stored.id);
    if (!decoded) return end(undefined);
    const giveUp = ended.signal;
    const onIdle = () => deps.onIdle?.(encodedStore.bytes);
    const run = { stored: decoded, store, encodedStore, ...mode, giveUp, end, onIdle };
    const host = new DryHost(deps, run);
    await host.journal.load();
    // Without a history, all of the handler would be new work.
    if (host.journal.isEmpty || giveUp.aborted) return end(undefined);
    isUnchecked = hasLateSteps(host.journal.recordsOf(""));
    await deps.around((app) => callDry(host, task, app));
  };
  const forget = onAbort(deps.signal, reject);
  play().catch(reject);
  try {
    const problem = await promise;
    return { problem, isUnchecked };
  } finally {
    forget();
    ended.abort("replayed");
  }
}
