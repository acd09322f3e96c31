/** What the driver of one process knows of the store's history; it keeps `store/epochs.ts`. */
import { DriverEpochs, requireEpoch } from "../../src/store/epochs.ts";
import type { Revision } from "../../src/store/store.ts";
import { StoreUnavailableError } from "../../src/store/store-errors.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { Histories, Process } from "../network/network.ts";
import type { Exchange, ProcessLink, Request } from "../network/process-link.ts";
import type { RestoredWorld } from "./restored-world.ts";

interface Handler extends Pick<TaskContext, "id" | "signal"> {
  readonly losses: number;
}

/** One process's link to a store that may go back in time. */
export class Link implements ProcessLink {
  readonly process: Process;
  readonly epochs: DriverEpochs = new DriverEpochs(() =>
    this.ask({ what: "prove", writes: false, act() {} }),
  );
  /** How often it was told that the store has lost writes, or may have. */
  losses = 0;
  /** The history that had begun when it was last told so. */
  toldIn = 0;
  readonly #world: RestoredWorld;
  readonly #restores: Histories;
  readonly #exchange: Exchange;
  readonly #handlers = new Set<Handler>();
  /** The history that it has proven last, and the highest revision that it has seen of it. */
  #history: number;
  #seen: Revision = 0;

  constructor(world: RestoredWorld, restores: Histories, process: Process, exchange: Exchange) {
    this.process = process;
    this.#world = world;
    this.#restores = restores;
    this.#exchange = exchange;
    this.#history = restores.history;
  }

  /** Whether the store has been restored since the last proof. */
  get isBehind(): boolean {
    return this.#history !== this.#restores.history;
  }

  /** Whether it knows a history that will lose writes, or has lost them. */
  get isInDoubt(): boolean {
    return this.#history < this.#restores.begun;
  }

  /** Whether a revision that the process has just got is lost, or will be. */
  isLost(revision: Revision): boolean {
    return revision > this.#restores.keptOf(this.#history);
  }

  /** Returns a function that tells whether all that the process has learnt since now is kept. */
  span(): () => boolean {
    const { begun } = this.#restores;
    const wasInDoubt = this.isInDoubt;
    return () => !wasInDoubt && this.#restores.begun === begun;
  }

  saw(revision: Revision): void {
    this.#seen = Math.max(this.#seen, revision);
  }

  /** Call it when the process has reached the store. */
  prove(): void {
    if (!this.isBehind) return;
    const { network } = this.#world;
    const verdict = this.#restores.verdictFor(this.#history, this.#seen);
    network.count(`verdict ${verdict}`);
    network.scheduler.note(`incident: ${this.process.name} finds @${this.#seen} ${verdict}`);
    this.#history = this.#restores.history;
    this.#seen = network.storage.revision;
    if (verdict !== "kept") {
      this.losses += 1;
      this.toldIn = this.#history;
    }
    this.epochs.settle(verdict, this.#seen);
  }

  /** As on PostgreSQL, a request names the proven history, and the store refuses any other. */
  async ask<Answer>({ what, writes, act }: Request<Answer>): Promise<Answer> {
    const epoch = this.epochs.current;
    for (;;) {
      const history = this.#history;
      const arrive = (late: boolean) => {
        if (this.#restores.outage) throw new StoreUnavailableError("The store is away.", "no");
        if (history !== this.#restores.history) return undefined;
        return { value: act(late), revision: this.#world.network.storage.revision };
      };
      const answer = await this.#exchange({ what, writes, act: arrive });
      if (answer && history === this.#history) {
        this.saw(answer.revision);
        return answer.value;
      }
      if (answer) {
        if (writes) this.process.doubts = (this.process.doubts ?? 0) + 1;
        throw new StoreUnavailableError("The connection broke.", writes ? "unknown" : "no");
      }
      this.prove();
      if (writes) requireEpoch(epoch);
    }
  }

  /** E2. A handler without steps runs until the result is disposed of. */
  handles({ id, signal }: Pick<TaskContext, "id" | "signal">): Disposable {
    for (const old of this.#handlers) {
      // A handler that ignores a timeout or a cancel is abandoned, also without a restore.
      const isAbandoned = old.signal.aborted && old.signal.reason?.reason !== "lease-lost";
      if (old.id !== id || old.losses === this.losses || isAbandoned) continue;
      this.#world.fail("E2", id, `${this.process.name} starts it beside its old handler`);
    }
    const handler = { id, signal, losses: this.losses };
    this.#handlers.add(handler);
    return { [Symbol.dispose]: () => void this.#handlers.delete(handler) };
  }
}
