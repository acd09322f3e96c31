/**
 * Handles calls that end their agent, such as a reboot of its node.
 *
 * After the end nobody is left to report the success of such a call. So the agent records in
 * advance that the call will have succeeded if the agent is back in time: `restart/{agent}/{task}`.
 * The worker checks the entry while the agent is absent, and fails the task when its time is over.
 * If the call is recorded, the worker ends it when the next life registers. Otherwise that life
 * answers the task's next call with the entry instead of calling the method again.
 *
 * An entry is removed when its task has ended: the agent checks all that it finds when it starts,
 * and then those that are left, because a task may end without calling it again. It stays while
 * its call has a record, which gets the late result from it.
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

/** The recorded promises of one agent. */
export class Restarts {
  readonly #store: Store;
  readonly #agent: string;
  /** Promises of the agent's earlier lives. */
  readonly #left = new Map<string, RestartRecord>();
  /** The tasks with a promise of this life, which ends soon after the first. */
  readonly #own = new Set<string>();
  /** Whether the agent's role allows it to record calls. */
  readonly #records: boolean;

  private constructor(store: Store, agent: string, records: boolean) {
    this.#store = store;
    this.#agent = agent;
    this.#records = records;
  }

  /** Reads the promises of an agent's earlier lives, and removes those that nobody needs. */
  static async read(store: Store, agent: string, records: boolean): Promise<Restarts> {
    const restarts = new Restarts(store, agent, records);
    await restarts.#readLeft();
    return restarts;
  }

  /** The result of a call that an earlier life of the agent had, and that ended that life. */
  resultOf({ task, method, edition }: CallRequest): { readonly result?: unknown } | undefined {
    const record = this.#left.get(task);
    const isIt = record?.method === method && record.edition === edition;
    return isIt ? record : undefined;
  }

  /**
   * Records that a call will have succeeded if the agent is back by this time.
   *
   * @throws AgentGoneError if the call counts as lost, because its permits are free then.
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
    if (!request.worker) return write(this.#store, this.#agent, task, record);
    const key = acceptanceKey(this.#agent, task);
    const writes = [restartWrite(this.#agent, task, record)];
    if (result !== undefined) {
      // The agent may end at any moment. The guards only stop a late duplicate.
      const guards = [keyPresent(key), keyPresent(restartKey(this.#agent, task))];
      await this.#store.commit([{ guards, writes }]);
      return;
    }
    // The first commit is refused, and returns the call's record. A read could be stale.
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

  /** Withdraws the promise. */
  async withdraw({ task }: CallRequest): Promise<void> {
    this.#left.delete(task);
    this.#own.delete(task);
    await write(this.#store, this.#agent, task, undefined);
  }

  /**
   * Removes the entries of earlier lives once their tasks have ended, also those that a restore
   * brings back, until `signal` aborts. Never rejects.
   */
  forgetEnded(clock: Clock, signal: AbortSignal): Promise<void> {
    let mustRead = false;
    const read = async () => {
      await this.#readLeft();
      mustRead = false;
    };
    return inEachEpoch(this.#store, signal, async (_, ends) => {
      while (!ends.aborted && (mustRead || this.#left.size > 0)) {
        if (mustRead) await read().catch(() => {});
        await untilOver({ ms: POLL_MS, clock, signals: [ends] });
        if (signal.aborted) return;
        for (const task of [...this.#left.keys()]) await this.#forget(task).catch(() => {});
      }
      await aborted(ends);
      mustRead = true;
    });
  }

  async #readLeft(): Promise<void> {
    const [store, agent] = [this.#store, this.#agent];
    for (const [task, record] of await listRestarts(store, agent)) {
      if (this.#own.has(task)) continue;
      if (record) this.#left.set(task, record);
      await (record ? this.#forget(task) : write(store, agent, task, undefined));
    }
  }

  async #forget(task: string): Promise<void> {
    if (await isTaskWanted(this.#store, task)) return;
    const guards = this.#records ? [keyAbsent(acceptanceKey(this.#agent, task))] : [];
    const writes = [restartWrite(this.#agent, task, undefined)];
    const [result] = await this.#store.commit([{ guards, writes }]);
    if (result?.applied) this.#left.delete(task);
  }
}

/**
 * Whether a task has ended the agent that it names, and may still wait for its return. For calls
 * that are not recorded.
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

/** When the agent that a task has ended must be back. Starts that time, unless it has begun. */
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
