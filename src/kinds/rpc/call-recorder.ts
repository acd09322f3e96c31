/**
 * Writes an agent's `accepted/` records (`task/nodes/acceptances.ts`): one before each method
 * begins, and the method's end unless a worker stores the outcome first. It retries while the store
 * is away.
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
  /** By task, the last of its writes, which happen one after the other. */
  readonly #writes = new Map<string, { readonly done: Promise<unknown>; readonly hurry: Wakeup }>();

  constructor(deps: CallRecorderDeps) {
    this.#deps = deps;
  }

  /** Records a call as accepted, unless its attempt has that record. False if there is none. */
  async accept(
    request: CallRequest,
    incarnation: string,
    conditions: Pick<Offerer, "whileDrained" | "isTakeover" | "isWanted">,
  ): Promise<boolean> {
    const { store, agent, giveUp } = this.#deps;
    const { task: id, method, input, fence, begun = 1 } = request;
    const { worker = "", revision = 0, order = "" } = request;
    const digest = callDigest(method, input, request.repeat);
    const accepted = await this.#write(id, async () => {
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

  /** Stores how a call has ended. If the end `isSent`, its worker gets a moment to do so first. */
  ended(task: string, end: MethodEnd, isSent: boolean): void {
    if (!this.#open.has(task) && !this.isWriting(task)) return;
    void this.#write(task, async (hurry) => {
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
   * Writes what a restored store lacks of a call that has begun. Resolves to how its task stands,
   * or to `undefined` if the store has failed.
   */
  restore(served: ServedCall, incarnation: string): Promise<Standing["is"] | undefined> {
    const name = { agent: this.#deps.agent, id: served.request.task };
    return this.#write(name.id, async () => {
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
   * Ends the records of this incarnation that a restore has brought back, except those of `known`
   * tasks.
   *
   * @throws what the store throws.
   */
  async endUnknown(incarnation: string, known: ReadonlySet<string>): Promise<void> {
    const { store, agent } = this.#deps;
    const epoch = this.#epoch;
    for (const accepted of await listAcceptances(store, agent)) {
      const { id, record } = accepted;
      if (known.has(id) || !isUnderWay(accepted) || record.incarnation !== incarnation) continue;
      await this.#write(id, async () => {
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

  #write<T>(task: string, write: (hurry: Wakeup) => Promise<T>): Promise<T | undefined> {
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
