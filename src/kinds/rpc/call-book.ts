/**
 * An agent's side of `task/nodes/acceptances.ts`: it records the calls that it accepts, and the
 * ends of those that no worker has confirmed. It keeps trying while the store is away.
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
  storeEnd,
} from "../../task/nodes/acceptances.ts";
import type { CallRequest } from "./protocol.ts";

/** Time for a worker to record a result that it was sent. */
const CONFIRM_MS = 250;

/** Dependencies of a {@link CallBook}. */
interface CallBookDeps extends Runtime {
  readonly store: Store;
  readonly agent: string;
  address(): string;
  /** Aborts when the agent has stopped. */
  readonly giveUp: AbortSignal;
}

/** The records of one agent's calls. */
export class CallBook {
  readonly #deps: CallBookDeps;
  /** By task, the records whose end is not stored yet. */
  readonly #open = new Map<string, Acceptance>();
  /** By task, the last of its writes, which happen one after the other. */
  readonly #writes = new Map<string, { readonly done: Promise<unknown>; readonly hurry: Wakeup }>();

  constructor(deps: CallBookDeps) {
    this.#deps = deps;
  }

  /**
   * Records that a call is accepted, unless that is recorded for its attempt. False if it is not.
   */
  async accept(
    request: CallRequest,
    incarnation: string,
    conditions: Pick<Offerer, "whileDrained" | "isWanted">,
  ): Promise<boolean> {
    const { store, agent, clock, giveUp } = this.#deps;
    const { task: id, method, input, fence, edition = "", outcomes = 0, begun = 1 } = request;
    const { worker = "", revision = 0, order = "" } = request;
    const [call, address] = [callDigest(method, input, request.repeat), this.#deps.address()];
    const accepted = await this.#write(id, async () => {
      const known = this.#open.get(id);
      if (known?.record.outcomes === outcomes && known.record.call === call) return known;
      const record = {
        incarnation,
        address,
        call,
        edition,
        outcomes,
        fence,
        begun,
        at: clock.now(),
        ...(request.byLabels && { byLabels: 1 }),
      };
      const offerer = { worker, revision, order, ...conditions };
      const found = await acceptCall(store, this.#deps, { agent, id, record }, offerer, giveUp);
      if (found) this.#open.set(id, found);
      return found;
    });
    return accepted !== undefined;
  }

  /** Stores how a call has ended: at once, or if it `isSent`, unless its worker confirms it. */
  ended(task: string, end: MethodEnd, isSent: boolean): void {
    const { store, clock, giveUp } = this.#deps;
    if (!this.#open.has(task) && !this.isWriting(task)) return;
    void this.#write(task, async (hurry) => {
      const accepted = this.#open.get(task);
      if (!accepted) return;
      if (isSent) await hurry.waitFor(CONFIRM_MS, clock);
      await storeEnd(store, this.#deps, accepted, end, giveUp).finally(() =>
        this.#open.delete(task),
      );
    });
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
   * Ends the records of this life for calls that it does not have: a restore has brought them back.
   */
  async audit(incarnation: string): Promise<void> {
    const { store, agent, giveUp } = this.#deps;
    for (const found of await listAcceptances(store, { agent })) {
      const isKnown = this.#open.has(found.id) || this.isWriting(found.id);
      if (isKnown || !isUnderWay(found) || found.record.incarnation !== incarnation) continue;
      await storeEnd(store, this.#deps, found, { is: "lost", code: "AGENT_GONE" }, giveUp);
    }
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
