/**
 * Records an agent's calls in the store, so that a worker can learn what became of a call even if
 * the connection breaks.
 *
 * Before a method begins, the agent writes an `Acceptance`, a record under `accepted/` that says
 * that this agent has the task. When the method ends, the worker normally receives the outcome and
 * stores it with the task. If it has not done so shortly afterwards, the agent adds the outcome
 * (the *end*) to the record. Writes for one task run in order, and are retried while the store is
 * unavailable.
 *
 * A record identifies its call by the agent's `incarnation` (one run of its process), the task's
 * `edition` (which changes when the task starts over), `outcomes` (how many attempts had an outcome
 * before) and `call`, a digest of the method, input and `repeat`.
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
  type Offerer,
  readAcceptance,
  storeEnd,
} from "../../task/nodes/acceptances.ts";
import {
  type KnownCall,
  readStanding,
  recordAgain,
  type Standing,
} from "../../task/nodes/restored-calls.ts";
import type { CallRequest } from "./protocol.ts";
import type { ServedCall } from "./served-call.ts";

/** Time for a worker to record a result that it was sent. */
const CONFIRM_MS = 250;

/** Dependencies of a {@link CallRecorder}. */
interface CallRecorderDeps extends Runtime {
  readonly store: Store;
  readonly agent: string;
  address(): string;
  /** Aborts when the agent has stopped. */
  readonly giveUp: AbortSignal;
}

/** A record, and the epoch in which it was seen. A restore ends the epoch, and may lose it. */
interface SeenRecord {
  readonly accepted: Acceptance;
  readonly epoch: unknown;
}

/** The records of one agent's calls. */
export class CallRecorder {
  readonly #deps: CallRecorderDeps;
  /** By task, the records whose end is not stored yet. */
  readonly #open = new Map<string, SeenRecord>();
  /** By task id, the last queued write. Waking `hurry` cuts short its wait for the worker. */
  readonly #writes = new Map<string, { readonly done: Promise<unknown>; readonly hurry: Wakeup }>();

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
    conditions: Pick<Offerer, "whileDrained" | "isTakeover" | "isWanted">,
  ): Promise<boolean> {
    const { store, agent, giveUp } = this.#deps;
    const { task: id, method, input, fence, begun = 1 } = request;
    const { worker = "", revision = 0, order = "" } = request;
    const digest = callDigest(method, input, request.repeat);
    const accepted = await this.#enqueueWrite(id, async () => {
      const call = this.#knownCall(request, digest, incarnation);
      const epoch = this.#epoch;
      const known = this.#open.get(id);
      const stored = known?.epoch === epoch ? known?.accepted.record : undefined;
      if (stored?.outcomes === call.outcomes && stored.call === digest) return known;
      const record = { ...call, fence, begun };
      const offerer = { worker, revision, order, ...conditions };
      const found = await acceptCall(store, this.#deps, { agent, id, record }, offerer, giveUp);
      if (found) this.#open.set(id, { accepted: found, epoch });
      return found;
    });
    return accepted !== undefined;
  }

  /**
   * Stores a call's outcome. If it was sent to a worker (`isSent`), that worker may do so first.
   */
  ended(task: string, end: MethodEnd, isSent: boolean): void {
    if (!this.#open.has(task) && !this.isWriting(task)) return;
    void this.#enqueueWrite(task, async (hurry) => {
      const seen = this.#open.get(task);
      if (!seen) return;
      if (isSent) await hurry.waitFor(CONFIRM_MS, this.#deps.clock);
      await this.#storeEnd(seen.accepted, end).finally(() => this.#open.delete(task));
    });
  }

  /** Whether every accepted call has ended, and its end is stored. */
  get isSettled(): boolean {
    return this.#open.size === 0 && this.#writes.size === 0;
  }

  /** Whether something is being written for a task. */
  isWriting(task: string): boolean {
    return this.#writes.has(task);
  }

  /** Resolves when all is stored for a task, or for all tasks. */
  async flush(task?: string): Promise<void> {
    const writes = task === undefined ? [...this.#writes.values()] : [this.#writes.get(task)];
    for (const each of writes) each?.hurry.wake();
    await Promise.all(writes.map((each) => each?.done));
  }

  /**
   * After the store has lost writes, writes the record or outcome of a begun call again. Resolves
   * to the task's `Standing`, which tells whether the task still needs the call (`due`) or is past
   * it (`settled`), among others. Resolves to `undefined` if the store has failed.
   */
  restore(served: ServedCall, incarnation: string): Promise<Standing["is"] | undefined> {
    const name = { agent: this.#deps.agent, id: served.request.task };
    return this.#enqueueWrite(name.id, async () => {
      const [epoch, { store }] = [this.#epoch, this.#deps];
      const known = this.#knownCall(served.request, served.digest, incarnation);
      const standing = await readStanding(store, name.id, known);
      let found = await readAcceptance(store, name);
      const [{ end }, runs] = [served, served.state !== "ended"];
      if (!found && standing.is === "due" && (runs || end)) {
        found = await recordAgain(store, name, { ...known, ...(end && { end }) }, standing);
      }
      if (!found || !isSameCall(found.record, known)) return standing.is;
      if (end) await this.#storeEnd(found, end);
      else if (runs) this.#open.set(name.id, { accepted: found, epoch });
      if (isUnderWay(found)) await served.renewPromise();
      return standing.is;
    });
  }

  /**
   * A restore can bring back records of calls that ended long ago. This marks the open records of
   * this incarnation as lost, except those of the `known` tasks and of calls that run now.
   *
   * @throws what the store throws.
   */
  async endUnknown(incarnation: string, known: ReadonlySet<string>): Promise<void> {
    const { store, agent } = this.#deps;
    const epoch = this.#epoch;
    for (const accepted of await listAcceptances(store, agent)) {
      const { id, record } = accepted;
      if (known.has(id) || !isUnderWay(accepted) || record.incarnation !== incarnation) continue;
      await this.#enqueueWrite(id, async () => {
        if (this.#open.has(id) || epoch !== this.#epoch) return;
        await this.#storeEnd(accepted, { is: "lost", code: "AGENT_GONE" });
      });
    }
  }

  get #epoch() {
    return this.#deps.store.epochs?.current;
  }

  #knownCall(request: CallRequest, call: string, incarnation: string): KnownCall {
    const { edition = "", outcomes = 0, byLabels } = request;
    const [address, at] = [this.#deps.address(), this.#deps.clock.now()];
    return { incarnation, address, call, edition, outcomes, at, ...(byLabels && { byLabels: 1 }) };
  }

  #storeEnd(accepted: Acceptance, end: MethodEnd): Promise<void> {
    const { store, giveUp } = this.#deps;
    return storeEnd(store, this.#deps, accepted, end, giveUp);
  }

  /** Runs `write` after the task's earlier writes. An error is published, and gives `undefined`. */
  #enqueueWrite<T>(task: string, write: (hurry: Wakeup) => Promise<T>): Promise<T | undefined> {
    const hurry = new Wakeup();
    const done = (this.isWriting(task) ? this.flush(task).then(() => write(hurry)) : write(hurry))
      .catch((error: unknown) => void publish("etask:loop:failed", { loop: "call records", error }))
      .finally(() => this.#writes.get(task)?.hurry === hurry && this.#writes.delete(task));
    this.#writes.set(task, { done, hurry });
    return done;
  }
}

function isSameCall(one: KnownCall, other: KnownCall): boolean {
  const isOfSameRun = one.incarnation === other.incarnation && one.edition === other.edition;
  return isOfSameRun && one.call === other.call;
}
