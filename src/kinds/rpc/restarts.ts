/**
 * Keeps the restart records of calls that end their agent, as a reboot of its node does.
 *
 * Such a method cannot report its own success. So the agent first writes `restart/{agent}/{task}`,
 * which says that the call has succeeded if the agent is back in time (`Restarts`). While the agent
 * is absent, the worker checks that deadline (`isAwaitingRestart`).
 *
 * If the agent has also recorded the call under `accepted/`, the worker completes that record when
 * the restarted agent registers. Otherwise that agent answers the task's next call from the restart
 * record. The record names the run of the task (`edition`), so it never answers a manual retry.
 */

import { aborted } from "../../base/async/aborted.ts";
import { untilOver } from "../../base/async/within.ts";
import type { Clock } from "../../base/time/clock.ts";
import { inEachEpoch } from "../../coordination/each-epoch.ts";
import { type Guard, keyAbsent, keyPresent, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { acceptanceKey, restartKey } from "../../task/keys/call-keys.ts";
import {
  acceptanceAsRead,
  acceptanceIn,
  fixRestartDeadline,
  hasLeftNodeDown,
  isUnderWay,
} from "../../task/nodes/acceptances.ts";
import {
  listRestarts,
  type RestartRecord,
  readRestart,
  restartWrite,
} from "../../task/read/live-agents.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import type { CallRequest } from "./protocol.ts";
import { AgentGoneError, AgentNotBackError } from "./rpc-errors.ts";
import { isTaskWanted } from "./task-wanted.ts";

const POLL_MS = 2_000;

/** When an agent must be back: as a time of its own clock, and as the time left. */
export type RestartDeadline = { readonly by: number; readonly withinMs: number };

/** The restart records of one agent. */
export class Restarts {
  readonly #store: Store;
  readonly #agent: string;
  /** By task, the records from before this agent process started. */
  readonly #inherited = new Map<string, RestartRecord>();
  readonly #savedTasks = new Set<string>();
  /** Whether the agent's role in the store gives it access to `accepted/` records. */
  readonly #mayRecord: boolean;

  constructor(store: Store, agent: string, mayRecord: boolean) {
    this.#store = store;
    this.#agent = agent;
    this.#mayRecord = mayRecord;
  }

  /** Loads the records of earlier processes, and deletes unreadable and obsolete ones. */
  async loadInherited(): Promise<void> {
    for (const [task, record] of await listRestarts(this.#store, this.#agent)) {
      if (this.#savedTasks.has(task)) continue;
      if (record) this.#inherited.set(task, record);
      await (record ? this.#deleteIfObsolete(task) : this.#delete(task));
    }
  }

  /** The stored result, if this call is the one that restarted the agent. */
  resultOf({ task, method, edition }: CallRequest): { readonly result?: unknown } | undefined {
    const record = this.#inherited.get(task);
    const isSameCall = record?.method === method && record.edition === edition;
    return isSameCall ? record : undefined;
  }

  /**
   * Writes a call's record: first without `result`, and again with it if the method returns one.
   *
   * @throws AgentGoneError if the call is already recorded as lost. Its permits have been released
   *   then, so the method may no longer take the node down.
   */
  async save(request: CallRequest, deadline: RestartDeadline, result?: unknown): Promise<void> {
    const { task, method, edition = "" } = request;
    this.#savedTasks.add(task);
    const record = { method, edition, ...deadline, ...(result !== undefined && { result }) };
    const writes = [restartWrite(this.#agent, task, record)];
    const isRecorded = Boolean(request.worker);
    if (isRecorded && result === undefined) return this.#commitUnlessLost(task, writes);
    // The agent may end at any moment, so nothing is read. The guards only stop a late duplicate.
    const keys = [acceptanceKey(this.#agent, task), restartKey(this.#agent, task)];
    const guards = isRecorded ? keys.map((key) => keyPresent(key)) : [];
    await this.#store.commit([{ guards, writes }]);
  }

  async has({ task, edition }: CallRequest): Promise<boolean> {
    return (await readRestart(this.#store, this.#agent, task))?.edition === edition;
  }

  async withdraw({ task }: CallRequest): Promise<void> {
    this.#inherited.delete(task);
    this.#savedTasks.delete(task);
    await this.#delete(task);
  }

  /** Deletes the inherited records as their tasks end, until `stop` aborts. Never rejects. */
  runCleanup(clock: Clock, stop: AbortSignal): Promise<void> {
    let mustReload = false;
    const reload = async () => {
      await this.loadInherited();
      mustReload = false;
    };
    // An epoch ends when the store loses writes, which may bring deleted records back.
    return inEachEpoch(this.#store, stop, async (_, epochEnded) => {
      while (!epochEnded.aborted && (mustReload || this.#inherited.size > 0)) {
        if (mustReload) await reload().catch(() => {});
        await untilOver({ ms: POLL_MS, clock, signals: [epochEnded] });
        if (stop.aborted) return;
        const tasks = [...this.#inherited.keys()];
        for (const task of tasks) await this.#deleteIfObsolete(task).catch(() => {});
      }
      await aborted(epochEnded);
      mustReload = true;
    });
  }

  /**
   * Commits `writes` if the call's `accepted/` record does not show it as lost. A plain read of
   * that record could be stale. So the first commit has contradictory guards: it fails, and returns
   * the record (`otherwise`). The next one requires the record to be unchanged.
   */
  async #commitUnlessLost(task: string, writes: readonly Write[]): Promise<void> {
    const key = acceptanceKey(this.#agent, task);
    let guards = [keyPresent(key), keyAbsent(key)];
    for (;;) {
      const [answer] = await this.#store.commit([{ guards, writes, otherwise: [key] }]);
      if (answer?.applied) return;
      const call = acceptanceIn(answer?.reads[0]);
      if (!call || !(isUnderWay(call) || hasLeftNodeDown(call))) {
        throw new AgentGoneError(
          `Task ${task} may not end agent ${this.#agent}, because its call counts as lost. ` +
            `Run: etask tasks why ${task}`,
        );
      }
      guards = [acceptanceAsRead(call)];
    }
  }

  /** A record stays while its call has an `accepted/` record, which needs it for a late result. */
  async #deleteIfObsolete(task: string): Promise<void> {
    if (await isTaskWanted(this.#store, task)) return;
    const guards = this.#mayRecord ? [keyAbsent(acceptanceKey(this.#agent, task))] : [];
    const [result] = await this.#delete(task, guards);
    if (result?.applied) this.#inherited.delete(task);
  }

  #delete(task: string, guards: readonly Guard[] = []) {
    return this.#store.commit([{ guards, writes: [restartWrite(this.#agent, task, undefined)] }]);
  }
}

/**
 * Whether this task's method has shut down the agent that the task names, and the agent still has
 * time to come back. Workers ask this for calls without an `accepted/` record.
 *
 * @throws AgentNotBackError (`AGENT_NOT_BACK`) when the time is over.
 */
export async function isAwaitingRestart(call: CallOptions): Promise<boolean> {
  const { choice: agent, context, directory } = call;
  if (!isByName(agent)) return false;
  const restart = await readRestart(context.store, agent, context.id);
  if (!restart || restart.edition !== context.edition) return false;
  const deadline = await startRestartCountdown(call, agent);
  if (directory.runtime.clock.now() <= deadline) return true;
  const by = new Date(deadline).toISOString();
  throw new AgentNotBackError(
    `The task shut down agent ${agent}, which should have been back by ${by}.`,
  );
}

/** Starts the countdown for the agent's return, unless it runs already. Returns the deadline. */
export async function startRestartCountdown(call: CallOptions, agent: string): Promise<number> {
  const { store, id } = call.context;
  const entry = await store.get(restartKey(agent, id));
  return fixRestartDeadline(store, entry, call.directory.runtime.clock.now());
}
