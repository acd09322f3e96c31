/**
 * Runs in an agent, and handles the calls that were declared lost while the agent was cut off from
 * the store. When an agent's lease expires, a worker or the Beat marks the records of its calls as
 * lost, and the tasks may be retried elsewhere. A call whose method is still running is a *stray*.
 *
 * After the agent has registered again, it polls the records of its running calls. A stray method
 * continues, because the next attempt may take it over and its result still counts. But it is
 * aborted once another node has accepted the task. The agent reads that from the task's state,
 * because its role in the store may not allow it to read the call records of other nodes.
 *
 * The store no longer shows strays as open calls, so the agent lists their tasks under `strays` in
 * its own record until they end or an attempt takes them over.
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
/** For this long after the agent's return, a worker may still mark one of its calls as lost. */
const DOUBT_MS = 30_000;
/** Most tasks that the agent's key lists. */
const STRAYS_MAX = 100;

/** Dependencies of {@link StrayCalls}. */
interface StrayCallsDeps extends Runtime {
  readonly store: Store;
  readonly agent: string;
  /** Writes the field `strays` of the agent's key. False if it is not registered. */
  report(strays: readonly string[]): Promise<boolean>;
}

/** Watches the calls that one agent had while it was without a lease. */
export class StrayCalls {
  readonly #deps: StrayCallsDeps;
  readonly #wakeup = new Wakeup();
  /** The calls that are lost, or may be. */
  #watched: readonly ServedCall[] = [];
  /** When the agent last registered again, by the monotonic clock. */
  #returnedAt = 0;
  /** The task ids last written to `strays`, one per line; `undefined` if that is uncertain. */
  #reported: string | undefined = "";

  constructor(deps: StrayCallsDeps) {
    this.#deps = deps;
  }

  /** Call this when the agent has registered again, with the calls whose methods run. */
  noteReturn(calls: readonly ServedCall[]): void {
    this.#watched = calls.filter(({ isRecorded }) => isRecorded);
    this.#returnedAt = this.#deps.clock.monotonic();
    if (this.#reported !== "") this.#reported = undefined;
    this.#wakeup.wake();
  }

  /** Checks the calls after each return, until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void> {
    return runLoop("lost calls", this.#deps, signal, async () => {
      while (!signal.aborted) {
        await this.#check();
        const ms = this.#watched.length > 0 ? POLL_MS : Number.POSITIVE_INFINITY;
        await this.#wakeup.waitFor(ms, this.#deps.clock, signal);
      }
    });
  }

  /** Checks each watched call once, and publishes the list of strays. */
  async #check(): Promise<void> {
    const watched = this.#watched;
    const isInDoubt = this.#deps.clock.monotonic() < this.#returnedAt + DOUBT_MS;
    const running = watched.filter(({ state }) => state === "begun");
    const isStray = await mapConcurrent(running, (call) => this.#checkCall(call));
    const strays = running.filter((_, index) => isStray[index]);
    // Once no more calls can be marked as lost, only the strays need watching. A list that
    // `noteReturn` has replaced meanwhile is left alone.
    if (watched === this.#watched) this.#watched = isInDoubt ? running : strays;
    await this.#report(strays.slice(0, STRAYS_MAX).map(({ request }) => request.task));
  }

  /** Aborts a call that is lost and whose task has moved. Resolves to whether it is lost. */
  async #checkCall(call: ServedCall): Promise<boolean> {
    const { store, agent } = this.#deps;
    const { request } = call;
    // The record of a lost call is deleted when its task is removed, or after a day.
    const found = await readAcceptance(store, { agent, id: request.task });
    if (found && isUnderWay(found)) return false;
    if (call.signal.aborted) return true;
    const hasMoved = await this.#hasMoved(request, found?.record.begun ?? request.begun ?? 1);
    // An attempt may have taken the call over meanwhile.
    if (hasMoved && call.request === request) call.abort("superseded");
    return true;
  }

  /**
   * Whether another node has accepted the task after this call. The task's state counts the calls
   * that agents have accepted (`accepted`), and `begun` is this call's number in that count.
   */
  async #hasMoved(request: CallRequest, begun: number): Promise<boolean> {
    const { task, stateRevision } = await readRecords(this.#deps.store, request.task);
    if (!task?.state || stateRevision <= (request.revision ?? request.fence)) return false;
    const { agent, accepted = 0 } = task.state;
    if (accepted > begun) return true;
    // `accepted` is only updated when an attempt ends, so also check where the task runs now.
    const latest = agentRunning(task) ?? (accepted === begun ? agent : undefined);
    return latest !== undefined && latest !== this.#deps.agent;
  }

  async #report(tasks: readonly string[]): Promise<void> {
    const text = tasks.join("\n");
    if (text === this.#reported) return;
    this.#reported = undefined;
    if (await this.#deps.report(tasks)) this.#reported = text;
  }
}
