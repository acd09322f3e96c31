/**
 * Runs in an agent, and handles the calls that were declared lost while the agent was cut off from
 * the store. When an agent's lease expires, a worker or the Beat marks the records of its calls as
 * lost, and the tasks may be retried elsewhere, although their methods may still run.
 *
 * After the agent has registered again, it polls the records of its running calls. The method of a
 * lost call continues, because the next attempt may take it over and its result still counts. But
 * it is aborted once another node has accepted the task.
 *
 * The store no longer shows these calls as open, so the agent lists their tasks in its own key, in
 * the field `strays`, until they end or an attempt takes them over.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import type { Store } from "../../store/store.ts";
import { isUnderWay, readAcceptance } from "../../task/nodes/acceptances.ts";
import { agentRunning } from "../../task/read/task-agent.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { CallRequest } from "./protocol.ts";
import type { ServedCall } from "./served-call.ts";

const POLL_MS = 1_000;
/** For this long after the agent has registered again, a worker may still mark a call as lost. */
const LATE_MARK_MS = 30_000;
/** Most tasks that the agent's key lists. */
const LISTED_MAX = 100;

/** Writes the field `strays` of the agent's key. False if it is not registered. */
type Publish = (tasks: readonly string[]) => Promise<boolean>;

/** Watches the calls that one agent had while it was without a lease. */
export class LostCalls {
  readonly #store: Store;
  readonly #agent: string;
  readonly #runtime: Runtime;
  readonly #publish: Publish;
  readonly #wakeup = new Wakeup();
  /** The calls that are lost, or may be. */
  #watched: readonly ServedCall[] = [];
  #registeredAt = 0;
  /** The task ids that the key lists, one per line; `undefined` if that is uncertain. */
  #reported: string | undefined = "";

  constructor(store: Store, agent: string, runtime: Runtime, publish: Publish) {
    this.#store = store;
    this.#agent = agent;
    this.#runtime = runtime;
    this.#publish = publish;
  }

  /** Call this when the agent has registered again, with the calls whose methods run. */
  watch(calls: readonly ServedCall[]): void {
    this.#watched = calls.filter(({ isRecorded }) => isRecorded);
    this.#registeredAt = this.#runtime.clock.monotonic();
    // The new key lists no tasks, so a list that was not empty must be written again.
    if (this.#reported !== "") this.#reported = undefined;
    this.#wakeup.wake();
  }

  run(signal: AbortSignal): Promise<void> {
    return runLoop("lost calls", this.#runtime, signal, async () => {
      while (!signal.aborted) {
        await this.#check();
        const ms = this.#watched.length > 0 ? POLL_MS : Number.POSITIVE_INFINITY;
        await this.#wakeup.waitFor(ms, this.#runtime.clock, signal);
      }
    });
  }

  async #check(): Promise<void> {
    const watched = this.#watched;
    const mayLoseMore = this.#runtime.clock.monotonic() < this.#registeredAt + LATE_MARK_MS;
    const running = watched.filter(({ state }) => state === "begun");
    const isLost = await mapConcurrent(running, (call) => this.#checkCall(call));
    const lost = running.filter((_, index) => isLost[index]);
    // A list that `watch` has replaced meanwhile is left alone.
    if (watched === this.#watched) this.#watched = mayLoseMore ? running : lost;
    await this.#report(lost.slice(0, LISTED_MAX).map(({ request }) => request.task));
  }

  /** Aborts a call that is lost and whose task has moved. Resolves to whether it is lost. */
  async #checkCall(call: ServedCall): Promise<boolean> {
    const { request } = call;
    // The record of a lost call is deleted when its task is removed, or after a day.
    const accepted = await readAcceptance(this.#store, { agent: this.#agent, id: request.task });
    if (accepted && isUnderWay(accepted)) return false;
    if (call.signal.aborted) return true;
    // The field `begun` numbers the task's accepted calls from 1.
    const callNumber = accepted?.record.begun ?? request.begun ?? 1;
    const hasMoved = await this.#hasMoved(request, callNumber);
    const wasTakenOver = call.request !== request;
    if (hasMoved && !wasTakenOver) call.abort("superseded");
    return true;
  }

  /**
   * Whether another node has accepted the task after this call. That is read from the task's state,
   * because the agent's role in the store may not let it read the call records of other nodes.
   */
  async #hasMoved(request: CallRequest, callNumber: number): Promise<boolean> {
    const { task, stateRevision } = await readRecords(this.#store, request.task);
    // Both are revisions of the task's state: when the call was sent, and when its attempt began.
    const revisionAtCall = request.revision ?? request.fence;
    if (!task?.state || stateRevision <= revisionAtCall) return false;
    const { agent: lastAgent, accepted: acceptedCount = 0 } = task.state;
    if (acceptedCount > callNumber) return true;
    // The count is only updated when an attempt ends, so also check where the task runs now.
    const latest = agentRunning(task) ?? (acceptedCount === callNumber ? lastAgent : undefined);
    return latest !== undefined && latest !== this.#agent;
  }

  async #report(tasks: readonly string[]): Promise<void> {
    const text = tasks.join("\n");
    if (text === this.#reported) return;
    this.#reported = undefined;
    if (await this.#publish(tasks)) this.#reported = text;
  }
}
