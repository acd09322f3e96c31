/**
 * A producer that sends events, adds items, and enqueues the workflows that events reach.
 *
 * A send or an item with an id is a *delivery*, as of a provider's webhook. The seed and its number
 * define it, and the numbers follow the time. Each call picks a recent one, so producers repeat
 * each other's ids without sharing any state: side by side, and after a crash.
 */
import { isEtaskError } from "../../src/base/errors.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Item, News, Outcome, Target, Wish } from "./notes.ts";
import type { EventTasks, Host } from "./tasks.ts";

/** Runs `work` in a SQL transaction, and commits that or rolls it back. */
export type Transact = (work: (tx: object) => Promise<unknown>, commits: boolean) => Promise<void>;

/** Options of an {@link EventCaller}. */
export interface EventCallerOptions extends Omit<Host, "around"> {
  readonly tasks: EventTasks;
  readonly seed: number;
  /** Its calls have the numbers after this one, which no other life uses. */
  readonly firstCall: number;
  /** The mean pause between two sends. */
  readonly paceMs: number;
  /** Only on PostgreSQL. */
  readonly transact?: Transact | undefined;
  /** Reports an error that etask must never throw. */
  broken(what: string, error: unknown): void;
}

/** How many deliveries a call looks back: none, to meet their first try, or far, to come late. */
const AGES = [0, 0, 0, 1, 2, 5, 12];
/** A tag is in use for this many deliveries, so that each has a bounded number of tasks. */
const DELIVERIES_PER_TAG = 30;
const WITH_ID = 0.75;
const CANCELS = 0.25;
const REPEATS_AFTER_FAILURE = 0.7;
const WITH_TX = 0.4;
const ROLLBACKS = 0.3;
const KEYS = ["ann", "ann", "bob", "cy", "cy", "dee"];
const ORDERED_KEYS = ["cy", "dee"];
/** The errors that faults of the store or of a codec cause, and those of a closed app. */
const FAULT_CODES = /^(STORE_|ENQUEUE_|DECODE_FAILED|TASK_UNBOUND)/;

/** Calls until it is told to stop. */
export class EventCaller {
  readonly #options: EventCallerOptions;
  readonly #over = new AbortController();
  readonly #loops: Promise<unknown>;
  #number: number;

  constructor(options: EventCallerOptions) {
    this.#options = options;
    this.#number = options.firstCall;
    const { paceMs } = options;
    this.#loops = Promise.all([
      this.#loop(paceMs, () => this.#send()),
      this.#loop(paceMs / 2, () => this.#add()),
      this.#loop(paceMs * 3, () => this.#enqueue()),
    ]);
  }

  /** Starts nothing new, and resolves when its calls have returned. */
  async quiet(): Promise<void> {
    this.#over.abort();
    await this.#loops;
  }

  /** Calls are made at the ticks of a common clock, so that those of several producers meet. */
  async #loop(paceMs: number, call: () => Promise<unknown>): Promise<void> {
    const { clock, chance } = this.#options;
    const { signal } = this.#over;
    while (!signal.aborted) {
      await call();
      const pauseMs = paceMs - (clock.monotonic() % paceMs) + chance.pick([0, 0, 3, paceMs / 2]);
      await clock.sleep(pauseMs, signal).catch(() => {});
    }
  }

  async #send(): Promise<void> {
    const { tasks, paceMs } = this.#options;
    const { n, id, plan } = this.#delivery("send", paceMs);
    const tag = this.#tag(id === undefined ? this.#newest(paceMs) : n, plan);
    const news: News = { n, tag, cancels: plan.happens(CANCELS) };
    await this.#deliver({ op: "send", news }, id, async (tx) => {
      await tasks.event.send(news, { id, tx });
      return undefined;
    });
  }

  async #add(): Promise<void> {
    const { tasks, paceMs } = this.#options;
    const { n, id, plan } = this.#delivery("item", paceMs / 2);
    const key = plan.pick(KEYS);
    const item: Item = { n, key, isOrdered: ORDERED_KEYS.includes(key) };
    await this.#deliver({ op: "add", item }, id, async (tx) => {
      const list = await (item.isOrdered ? tasks.ordered : tasks.digest).delay(item, { id, tx });
      return tx ? undefined : list.id;
    });
  }

  async #enqueue(): Promise<void> {
    const { tasks, chance, paceMs } = this.#options;
    const type = chance.pick(["listener", "reminder", "parent"] as const);
    const name = `${type}-${this.#next()}`;
    const role = type === "reminder" ? type : "listener";
    const target: Target = { name, role, tag: this.#tag(this.#newest(paceMs), chance) };
    const input = { target, heard: [] };
    if (type === "parent") {
      // The target is its child, of which its handler makes a note.
      await tasks.parent.delayMany([input]).catch((error) => this.#outcomeOf(error));
      return;
    }
    await this.#try({ op: "enqueue", target }, async (tx) => {
      await tasks[type].delay(input, { id: name, tx });
      return undefined;
    });
  }

  /** Calls without an id have negative numbers. `plan` is the same for all repeats. */
  #delivery(what: string, paceMs: number): { n: number; id: string | undefined; plan: Chance } {
    const { chance, seed } = this.#options;
    const hasId = chance.happens(WITH_ID);
    const n = hasId ? Math.max(1, this.#newest(paceMs) - chance.pick(AGES)) : -this.#next();
    return { n, id: hasId ? `${what}-${n}` : undefined, plan: chanceFor(seed, `${what} ${n}`) };
  }

  #newest(paceMs: number): number {
    return Math.floor(this.#options.clock.monotonic() / paceMs);
  }

  #tag(delivery: number, chance: Chance): string {
    return `shop:${Math.floor(delivery / DELIVERIES_PER_TAG)}-${chance.below(2)}`;
  }

  #next(): number {
    this.#number += 1;
    return this.#number;
  }

  async #deliver(wish: Wish, id: string | undefined, call: Call): Promise<void> {
    const { chance, clock, paceMs } = this.#options;
    while ((await this.#try(wish, call)) !== "confirmed") {
      if (id === undefined || !chance.happens(REPEATS_AFTER_FAILURE)) return;
      await clock.sleep(chance.between(0, paceMs));
      if (this.#over.signal.aborted) return;
    }
  }

  async #try(wish: Wish, make: Call): Promise<Outcome> {
    const { clock, chance, note } = this.#options;
    const transact = chance.happens(WITH_TX) ? this.#options.transact : undefined;
    const commits = !transact || !chance.happens(ROLLBACKS);
    const call = String(this.#next());
    note({ kind: "call", call, at: clock.monotonic(), wish, inTransaction: !!transact });
    let outcome: Outcome = commits ? "confirmed" : "rolled back";
    let list: string | undefined;
    try {
      if (transact) await transact(make, commits);
      else list = await make();
    } catch (error) {
      // The driver throws the errors of the user's own connection.
      const failure = transact && !isEtaskError(error) ? "failed" : this.#outcomeOf(error);
      if (commits) outcome = failure;
    }
    note({ kind: "answer", call, at: clock.monotonic(), outcome, list });
    return outcome;
  }

  #outcomeOf(error: unknown): Outcome {
    const isPartial = isEtaskError(error) && error.code === "EVENT_PARTIAL";
    const cause = isPartial ? error.cause : error;
    if (!isEtaskError(cause) || !FAULT_CODES.test(cause.code)) {
      this.#options.broken("a call for an event or a digest", cause);
    }
    return isPartial ? "partial" : "failed";
  }
}

/** Makes a call. That of an item resolves to the id of its list, if it is known. */
type Call = (tx?: object) => Promise<string | undefined>;
