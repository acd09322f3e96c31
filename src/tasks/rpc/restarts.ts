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
 * and then those that are left, because a task may end without calling it again.
 */
import type { Clock } from "../../base/clock.ts";
import { untilOver } from "../../base/within.ts";
import { keyPresent } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { acceptanceKey } from "../../task/keys/call-keys.ts";
import {
  listRestarts,
  type RestartRecord,
  readRestart,
  restartWrite,
} from "../../task/read/live-agents.ts";
import type { CallOptions } from "./agent-link.ts";
import type { CallRequest } from "./protocol.ts";
import { AgentNotBackError } from "./rpc-errors.ts";
import { isTaskWanted } from "./task-wanted.ts";

const POLL_MS = 2_000;

/** The recorded promises of one agent. */
export class Restarts {
  readonly #store: Store;
  readonly #agent: string;
  /** Promises of the agent's earlier lives. */
  readonly #left: Map<string, RestartRecord>;

  private constructor(store: Store, agent: string, left: Map<string, RestartRecord>) {
    this.#store = store;
    this.#agent = agent;
    this.#left = left;
  }

  /**
   * Reads the promises of an agent's earlier lives as of `since` or later, and removes those that
   * nobody needs any more.
   */
  static async read(store: Store, agent: string, since: Revision): Promise<Restarts> {
    const left = new Map<string, RestartRecord>();
    for (const [task, record] of await listRestarts(store, agent, since)) {
      if (record && (await isTaskWanted(store, task))) left.set(task, record);
      else await write(store, agent, task, undefined);
    }
    return new Restarts(store, agent, left);
  }

  /** The result of a call that an earlier life of the agent had, and that ended that life. */
  resultOf({ task, method, edition }: CallRequest): { readonly result?: unknown } | undefined {
    const record = this.#left.get(task);
    const isIt = record?.method === method && record.edition === edition;
    return isIt ? record : undefined;
  }

  /** Records that a call will have succeeded if the agent is back by this time. */
  async promise(request: CallRequest, by: number, result?: unknown): Promise<void> {
    const { task, method, edition = "" } = request;
    const record: RestartRecord = {
      method,
      edition,
      by,
      ...(result !== undefined && { result }),
    };
    // A late duplicate must not bring the entry back after its call is over.
    const guards = request.worker ? [keyPresent(acceptanceKey(this.#agent, task))] : [];
    await this.#store.commit([{ guards, writes: [restartWrite(this.#agent, task, record)] }]);
  }

  /** Withdraws the promise. */
  async withdraw({ task }: CallRequest): Promise<void> {
    this.#left.delete(task);
    await write(this.#store, this.#agent, task, undefined);
  }

  /** Removes the entries of earlier lives once their tasks have ended. Never rejects. */
  async forgetEnded(clock: Clock, signal: AbortSignal): Promise<void> {
    while (this.#left.size > 0) {
      await untilOver({ ms: POLL_MS, clock, signals: [signal] });
      if (signal.aborted) return;
      for (const task of [...this.#left.keys()]) await this.#forget(task).catch(() => {});
    }
  }

  async #forget(task: string): Promise<void> {
    if (await isTaskWanted(this.#store, task)) return;
    await write(this.#store, this.#agent, task, undefined);
    this.#left.delete(task);
  }
}

/**
 * Whether a task has ended the agent that it names, and may still wait for its return. For calls
 * that are not recorded.
 *
 * @throws AgentNotBackError (`AGENT_NOT_BACK`) when the time for it is over.
 */
export async function hasEnded({ choice, context, directory }: CallOptions): Promise<boolean> {
  if (typeof choice !== "string") return false;
  const restart = await readRestart(context.store, choice, context.id);
  if (!restart || restart.edition !== context.edition) return false;
  if (directory.world.clock.now() <= restart.by) return true;
  const by = new Date(restart.by).toISOString();
  throw new AgentNotBackError(
    `The task shut down agent ${choice}, which should have been back by ${by}.`,
  );
}

async function write(store: Store, ...restart: Parameters<typeof restartWrite>): Promise<void> {
  await store.commit([{ guards: [], writes: [restartWrite(...restart)] }]);
}
