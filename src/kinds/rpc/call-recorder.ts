/**
 * Records an agent's calls in the store, so that a worker can learn what became of a call even if
 * the connection breaks.
 *
 * Before a method begins, `accept` writes a record under `accepted/` that says that this agent has
 * the task. When the method ends, the worker normally receives the outcome and stores it with the
 * task. If it has not done so shortly afterwards, `recordOutcome` adds it to the record, as `end`.
 * Writes for one task run in order, and are retried while the store is unavailable.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { publish } from "../../base/events/events.ts";
import type { Store } from "../../store/store.ts";
import {
  type Acceptance,
  acceptCall,
  callDigest,
  isUnderWay,
  listAcceptances,
  type MethodEnd,
  type OfferingAttempt,
  readAcceptance,
  storeEnd,
} from "../../task/nodes/acceptances.ts";
import {
  type KnownCall,
  type RestoredCallStatus,
  readRestoredStatus,
  recordAgain,
} from "../../task/nodes/restored-calls.ts";
import type { CallRequest } from "./protocol.ts";
import type { ServedCall } from "./served-call.ts";

/** Time for a worker to record a result that it was sent. */
const CONFIRM_MS = 250;

interface CallRecorderDeps extends Runtime {
  readonly store: Store;
  readonly agent: string;
  address(): string;
  /** Aborts when the agent has stopped. */
  readonly giveUp: AbortSignal;
}

/** A record, and the epoch in which it was seen. An epoch ends when the store loses writes. */
interface OpenRecord {
  readonly accepted: Acceptance;
  readonly epoch: unknown;
}

/** The records of one agent's calls. */
export class CallRecorder {
  readonly #deps: CallRecorderDeps;
  /** By task, the records whose outcome is not stored yet. */
  readonly #open = new Map<string, OpenRecord>();
  /** By task id, the last queued write. Waking `flushed` cuts short its wait for the worker. */
  readonly #writes = new Map<
    string,
    { readonly done: Promise<unknown>; readonly flushed: Wakeup }
  >();

  constructor(deps: CallRecorderDeps) {
    this.#deps = deps;
  }

  /**
   * Records a call as accepted, unless the same attempt has already recorded it. Resolves to
   * whether the record exists; if not, a new call must be refused.
   */
  async accept(
    request: CallRequest,
    incarnation: string,
    conditions: Pick<OfferingAttempt, "whileDrained" | "isTakeover" | "isWanted">,
  ): Promise<boolean> {
    const { store, agent, giveUp } = this.#deps;
    const { task: id, method, input, fence, begun = 1 } = request;
    const { worker = "", revision = 0, order = "" } = request;
    const digest = callDigest(method, input, request.repeat);
    const accepted = await this.#enqueueWrite(id, async () => {
      const call = this.#describe(request, digest, incarnation);
      const epoch = this.#epoch;
      const open = this.#open.get(id);
      const stored = open?.epoch === epoch ? open?.accepted.record : undefined;
      const isRecorded = stored?.outcomes === call.outcomes && stored.call === digest;
      if (isRecorded) return open;
      const record = { ...call, fence, begun };
      const caller = { worker, revision, order, ...conditions };
      const written = await acceptCall(store, this.#deps, { agent, id, record }, caller, giveUp);
      if (written) this.#open.set(id, { accepted: written, epoch });
      return written;
    });
    return accepted !== undefined;
  }

  /** Stores a call's outcome. A worker that was sent it gets a moment to do so first. */
  recordOutcome(task: string, outcome: MethodEnd, when: "at once" | "after worker"): void {
    if (!this.#open.has(task) && !this.isWriting(task)) return;
    void this.#enqueueWrite(task, async (flushed) => {
      const open = this.#open.get(task);
      if (!open) return;
      if (when === "after worker") await flushed.waitFor(CONFIRM_MS, this.#deps.clock);
      await this.#storeEnd(open.accepted, outcome).finally(() => this.#open.delete(task));
    });
  }

  /** Whether every accepted call has ended, and its outcome is stored. */
  get isSettled(): boolean {
    return this.#open.size === 0 && this.#writes.size === 0;
  }

  isWriting(task: string): boolean {
    return this.#writes.has(task);
  }

  /** Resolves when all is stored for a task, or for all tasks. */
  async flush(task?: string): Promise<void> {
    const writes = task === undefined ? [...this.#writes.values()] : [this.#writes.get(task)];
    for (const each of writes) each?.flushed.wake();
    await Promise.all(writes.map((each) => each?.done));
  }

  /**
   * After the store has lost writes, writes again what it lacks of a begun call. Resolves to
   * whether the task still needs the call (`due`), has its outcome (`settled`) or is itself
   * `missing`, or to `undefined` if the store has failed.
   */
  restore(served: ServedCall, incarnation: string): Promise<RestoredCallStatus["is"] | undefined> {
    const { store, agent } = this.#deps;
    const id = served.request.task;
    return this.#enqueueWrite(id, async () => {
      const epoch = this.#epoch;
      const call = this.#describe(served.request, served.digest, incarnation);
      const need = await readRestoredStatus(store, id, call);
      let accepted = await readAcceptance(store, { agent, id });
      const { outcome: end } = served;
      const isRunning = served.state !== "ended";
      if (!accepted && need.is === "due" && (isRunning || end)) {
        accepted = await recordAgain(store, { agent, id }, end ? { ...call, end } : call, need);
      }
      if (!accepted || !isSameCall(accepted.record, call)) return need.is;
      // The record exists now, but may lack what has happened to the call since it was accepted.
      if (end) await this.#storeEnd(accepted, end);
      else if (isRunning) this.#open.set(id, { accepted, epoch });
      if (isUnderWay(accepted)) await served.storeRestartAgain();
      return need.is;
    });
  }

  /**
   * A restore can bring back records of calls that ended long ago. This marks the open records of
   * this incarnation as lost, except those of `rememberedTasks` and of calls that run now.
   */
  async endUnknown(incarnation: string, rememberedTasks: ReadonlySet<string>): Promise<void> {
    const { store, agent } = this.#deps;
    const epoch = this.#epoch;
    for (const accepted of await listAcceptances(store, agent)) {
      const { id, record } = accepted;
      const isOpenHere = isUnderWay(accepted) && record.incarnation === incarnation;
      if (!isOpenHere || rememberedTasks.has(id)) continue;
      await this.#enqueueWrite(id, async () => {
        if (this.#open.has(id) || epoch !== this.#epoch) return;
        await this.#storeEnd(accepted, { is: "lost", code: "AGENT_GONE" });
      });
    }
  }

  get #epoch() {
    return this.#deps.store.epochs?.current;
  }

  /**
   * The fields by which a record identifies its call: the run of the agent (`incarnation`), the run
   * of the task (`edition`), how many of its attempts had an outcome before (`outcomes`), and a
   * digest of the method and input (`call`).
   */
  #describe(request: CallRequest, call: string, incarnation: string): KnownCall {
    const { edition = "", outcomes = 0, byLabels } = request;
    const [address, at] = [this.#deps.address(), this.#deps.clock.now()];
    return { incarnation, address, call, edition, outcomes, at, ...(byLabels && { byLabels: 1 }) };
  }

  #storeEnd(accepted: Acceptance, end: MethodEnd): Promise<void> {
    const { store, giveUp } = this.#deps;
    return storeEnd(store, this.#deps, accepted, end, giveUp);
  }

  /** Runs `write` after the task's earlier writes. An error is published, and gives `undefined`. */
  #enqueueWrite<T>(task: string, write: (flushed: Wakeup) => Promise<T>): Promise<T | undefined> {
    const flushed = new Wakeup();
    const start = () => write(flushed);
    const done = (this.isWriting(task) ? this.flush(task).then(start) : start())
      .catch((error: unknown) => void publish("etask:loop:failed", { loop: "call records", error }))
      .finally(() => this.#writes.get(task)?.flushed === flushed && this.#writes.delete(task));
    this.#writes.set(task, { done, flushed });
    return done;
  }
}

function isSameCall(one: KnownCall, other: KnownCall): boolean {
  const isOfSameRun = one.incarnation === other.incarnation && one.edition === other.edition;
  return isOfSameRun && one.call === other.call;
}
