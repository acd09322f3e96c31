/** A user who starts the workflows of this folder, and runs them again right after they end. */
import type { Chance } from "../../../sim/engine/chance.ts";
import type { App } from "../../../src/app/app.ts";
import { isEtaskError } from "../../../src/base/errors.ts";
import type { Clock } from "../../../src/base/time/clock.ts";
import { type Batch, RERUN_PREFIX, type Reruns } from "./workflows.ts";

/** Options of a {@link RerunCaller}. */
export interface RerunCallerOptions {
  readonly app: App;
  readonly reruns: Reruns;
  readonly clock: Clock;
  readonly chance: Chance;
  /** As for a producer. Its own orders have the negative numbers. */
  readonly firstOrder: number;
  /** Reports an error that etask must never throw. */
  readonly broken: (what: string, error: unknown) => void;
}

const CALLERS = 2;
const RETRIES_EACH = 4;
const SIGNALS_EACH = 3;
/** How long a run lasts until it is cancelled: some of its steps wait, and some run. */
const RUN_MS = [400, 1_400] as const;
const END = { timeout: "5s" } as const;
const RETRIES = ["plain", "from", "input", "delay"] as const;

/** Calls until it is told to stop. */
export class RerunCaller {
  readonly #options: RerunCallerOptions;
  readonly #over = new AbortController();
  readonly #callers: Promise<unknown>;
  #orders: number;

  constructor(options: RerunCallerOptions) {
    this.#options = options;
    this.#orders = options.firstOrder;
    this.#callers = Promise.all(Array.from({ length: CALLERS }, () => this.#call()));
  }

  /** Starts nothing new, and resolves when its calls have returned. */
  async quiet(): Promise<void> {
    this.#over.abort();
    await this.#callers;
  }

  async #call(): Promise<void> {
    const { chance, reruns } = this.#options;
    while (!this.#over.signal.aborted) {
      const batch = { n: this.#nextOrder(), edition: 1 };
      const id = `${RERUN_PREFIX}${-batch.n}`;
      const name = chance.pick([
        "payroll",
        "payroll",
        "payroll",
        "limited",
        "loop",
        "cart",
      ] as const);
      if (name === "cart") await this.#shop(id);
      else {
        await this.#try(() => reruns[name].delay(batch, { id }));
        if (name !== "loop") await this.#interrupt(id, batch);
      }
      await this.#settle(id);
      await this.#pause();
    }
  }

  /** Cancels a workflow and retries it without a pause. Its input alternates between two. */
  async #interrupt(id: string, first: Batch): Promise<void> {
    const { app, chance } = this.#options;
    let { edition } = first;
    for (let run = 0; run < RETRIES_EACH && (await this.#pause()); run++) {
      await this.#try(() => app.tasks.cancel(id));
      await this.#settle(id);
      const how = chance.pick(RETRIES);
      if (how === "input") edition = 3 - edition;
      const input = { ...first, edition };
      const options = {
        plain: {},
        from: { from: "quote" },
        input: { input },
        delay: { in: 500 },
      };
      await this.#try(() => app.tasks.retry(id, { ...options[how], force: true }));
    }
  }

  /** Signals a cart right after its end, or shortly before it. */
  async #shop(id: string): Promise<void> {
    const { chance, reruns } = this.#options;
    for (let edition = 1; edition <= SIGNALS_EACH && !this.#over.signal.aborted; edition++) {
      const batch = { n: this.#nextOrder(), edition };
      await this.#try(() => reruns.cart.signalOrStart(batch, reruns.item, edition, { id }));
      await (chance.happens(0.7) ? this.#settle(id) : this.#pause());
    }
  }

  #nextOrder(): number {
    this.#orders += 1;
    return -this.#orders;
  }

  #settle(id: string): Promise<void> {
    return this.#try(() => this.#options.app.tasks.handle(id).settle(END));
  }

  /** Resolves to whether it may continue. */
  async #pause(): Promise<boolean> {
    const { clock, chance } = this.#options;
    const { signal } = this.#over;
    await clock.sleep(chance.between(...RUN_MS), signal).catch(() => {});
    return !signal.aborted;
  }

  /** The history shows what a call has done, so a refusal needs no record. */
  async #try(call: () => Promise<unknown>): Promise<void> {
    try {
      await call();
    } catch (error) {
      const isRefusal = isEtaskError(error) && error.code !== "INVALID_COMMIT";
      if (!isRefusal) this.#options.broken("a call for a new run", error);
    }
  }
}
