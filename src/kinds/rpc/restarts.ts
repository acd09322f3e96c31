/**
 * Handles calls that end their agent, such as a reboot of its node.
 *
 * A method that reboots its node cannot report its own success. So the agent first stores a
 * *promise*, `restart/{agent}/{task}`: the call has succeeded if the agent is back in time. While
 * the agent is absent, the worker checks that deadline and fails the task after it.
 *
 * If the call also has an `accepted/` record, the worker completes it when the restarted agent
 * registers. Otherwise that agent answers the task's next call from the promise, without running
 * the method again.
 *
 * The restarted agent polls the tasks of old promises, and removes a promise once its task has
 * ended and its call has no record left, which would need the promise for a late result.
 *
 * A promise here is a stored record, not a JavaScript `Promise`. `Restarts` is the agent's side,
 * and `hasEnded` and `deadlineOfCall` are the worker's. The `accepted/` record is the agent's note
 * that it has accepted a call. An *edition* identifies one run of a task, so that a promise does
 * not answer a manual retry.
 */

import { aborted } from "../../base/async/aborted.ts";
import { untilOver } from "../../base/async/within.ts";
import type { Clock } from "../../base/time/clock.ts";
import { inEachEpoch } from "../../coordination/each-epoch.ts";
import { keyAbsent, keyPresent } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { acceptanceKey, restartKey } from "../../task/keys/call-keys.ts";
import {
  acceptanceAsRead,
  acceptanceIn,
  isDown,
  isUnderWay,
  restartDeadline,
} from "../../task/nodes/acceptances.ts";
import {
  listRestarts,
  type RestartRecord,
  readRestart,
  restartWrite,
} from "../../task/read/live-agents.ts";
import type { CallOptions } from "./call-options.ts";
import type { CallRequest } from "./protocol.ts";
import { AgentGoneError, AgentNotBackError } from "./rpc-errors.ts";
import { isTaskWanted } from "./task-wanted.ts";

const POLL_MS = 2_000;

/** Stores, answers from and cleans up the restart promises of one agent. */
export class Restarts {
  readonly #store: Store;
  readonly #agent: string;
  /** By task, the promises from before this agent process started. */
  readonly #inherited = new Map<string, RestartRecord>();
  /** The tasks for which this process has stored a promise. */
  readonly #own = new Set<string>();
  /** Whether the agent's role in the store gives it access to `accepted/` records. */
  readonly #mayRecord: boolean;

  private constructor(store: Store, agent: string, records: boolean) {
    this.#store = store;
    this.#agent = agent;
    this.#mayRecord = records;
  }

  /** Reads the promises from before the restart, and removes those that nobody needs. */
  static async read(store: Store, agent: string, records: boolean): Promise<Restarts> {
    const restarts = new Restarts(store, agent, records);
    await restarts.#readInherited();
    return restarts;
  }

  /** The promised result, if this call is the one that restarted the agent. */
  resultOf({ task, method, edition }: CallRequest): { readonly result?: unknown } | undefined {
    const record = this.#inherited.get(task);
    const isSameCall = record?.method === method && record.edition === edition;
    return isSameCall ? record : undefined;
  }

  /**
   * Stores the promise that a call has succeeded if the agent is back in time. `result` is given if
   * the method still returns one after it has announced the agent's end.
   *
   * @throws AgentGoneError if the call is already recorded as lost. Its permits have been released
   *   then, so the method may no longer take the node down.
   */
  async promise(
    request: CallRequest,
    time: { by: number; withinMs: number },
    result?: unknown,
  ): Promise<void> {
    const { task, method, edition = "" } = request;
    this.#own.add(task);
    const record: RestartRecord = {
      method,
      edition,
      ...time,
      ...(result !== undefined && { result }),
    };
    // A request without `worker` has no `accepted/` record to check.
    if (!request.worker) return write(this.#store, this.#agent, task, record);
    const key = acceptanceKey(this.#agent, task);
    const writes = [restartWrite(this.#agent, task, record)];
    if (result !== undefined) {
      // The agent may end at any moment. The guards only stop a late duplicate.
      const guards = [keyPresent(key), keyPresent(restartKey(this.#agent, task))];
      await this.#store.commit([{ guards, writes }]);
      return;
    }
    // The first commit has contradictory guards on purpose: it fails and returns the call's record
    // (`otherwise`), whereas a plain read could be stale. The next one requires that record to be
    // unchanged.
    let guards = [keyPresent(key), keyAbsent(key)];
    for (;;) {
      const [answer] = await this.#store.commit([{ guards, writes, otherwise: [key] }]);
      if (answer?.applied) return;
      const call = acceptanceIn(answer?.reads[0]);
      if (!call || !(isUnderWay(call) || isDown(call))) {
        throw new AgentGoneError(
          `Task ${task} may not end agent ${this.#agent}, because its call counts as lost. ` +
            `Run: etask tasks why ${task}`,
        );
      }
      guards = [acceptanceAsRead(call)];
    }
  }

  /** Whether the store has the promise of a call. */
  async has({ task, edition }: CallRequest): Promise<boolean> {
    return (await readRestart(this.#store, this.#agent, task))?.edition === edition;
  }

  /** Deletes the promise of a call. */
  async withdraw({ task }: CallRequest): Promise<void> {
    this.#inherited.delete(task);
    this.#own.delete(task);
    await write(this.#store, this.#agent, task, undefined);
  }

  /**
   * Removes the old promises once their tasks have ended, also those that a restore brings back,
   * until `signal` aborts. Never rejects.
   */
  forgetEnded(clock: Clock, signal: AbortSignal): Promise<void> {
    let mustRead = false;
    const read = async () => {
      await this.#readInherited();
      mustRead = false;
    };
    // An epoch is a period in which the store loses no writes. After each one, the promises are
    // read again, because a restore may have brought deleted ones back.
    return inEachEpoch(this.#store, signal, async (_, ends) => {
      while (!ends.aborted && (mustRead || this.#inherited.size > 0)) {
        if (mustRead) await read().catch(() => {});
        await untilOver({ ms: POLL_MS, clock, signals: [ends] });
        if (signal.aborted) return;
        for (const task of [...this.#inherited.keys()]) await this.#prune(task).catch(() => {});
      }
      await aborted(ends);
      mustRead = true;
    });
  }

  /** Loads the promises of earlier processes, and deletes unreadable and obsolete ones. */
  async #readInherited(): Promise<void> {
    const [store, agent] = [this.#store, this.#agent];
    for (const [task, record] of await listRestarts(store, agent)) {
      if (this.#own.has(task)) continue;
      if (record) this.#inherited.set(task, record);
      await (record ? this.#prune(task) : write(store, agent, task, undefined));
    }
  }

  /** Deletes a promise if its task no longer needs it and its call has no `accepted/` record. */
  async #prune(task: string): Promise<void> {
    if (await isTaskWanted(this.#store, task)) return;
    const guards = this.#mayRecord ? [keyAbsent(acceptanceKey(this.#agent, task))] : [];
    const writes = [restartWrite(this.#agent, task, undefined)];
    const [result] = await this.#store.commit([{ guards, writes }]);
    if (result?.applied) this.#inherited.delete(task);
  }
}

/**
 * Whether this task's method has shut down the agent that the task names, and the agent still has
 * time to come back. It is used for calls without an `accepted/` record.
 *
 * @throws AgentNotBackError (`AGENT_NOT_BACK`) when the time for it is over.
 */
export async function hasEnded(call: CallOptions): Promise<boolean> {
  const { choice, context, directory } = call;
  if (typeof choice !== "string") return false;
  const restart = await readRestart(context.store, choice, context.id);
  if (!restart || restart.edition !== context.edition) return false;
  const deadline = await deadlineOfCall(call, choice);
  if (directory.runtime.clock.now() <= deadline) return true;
  const by = new Date(deadline).toISOString();
  throw new AgentNotBackError(
    `The task shut down agent ${choice}, which should have been back by ${by}.`,
  );
}

/** The deadline for the return of the agent. The first call starts the countdown. */
export async function deadlineOfCall(
  { context, directory }: CallOptions,
  agent: string,
): Promise<number> {
  const entry = await context.store.get(restartKey(agent, context.id));
  return restartDeadline(context.store, entry, directory.runtime.clock.now());
}

async function write(store: Store, ...restart: Parameters<typeof restartWrite>): Promise<void> {
  await store.commit([{ guards: [], writes: [restartWrite(...restart)] }]);
}
