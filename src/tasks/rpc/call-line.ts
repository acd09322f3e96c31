/**
 * Gives an agent's free places to its tasks in the order of their line (`call/`).
 *
 * A task is out of that line from the moment the Beat releases it until its call arrives, and from
 * its refusal until its worker has put it back. So the agent remembers the tasks that it has seen
 * there or refused, and keeps their places for {@link KEPT_MS}. That bounds how long a task that
 * is cancelled meanwhile, or waits for a limit or a worker, holds up the others.
 */
import type { Clock } from "../../base/clock.ts";
import type { Store } from "../../store/store.ts";
import { readLine } from "../../task/live-agents.ts";
import type { CallRequest } from "./protocol.ts";

const KEPT_MS = 5_000;
/** Most tasks whose places are kept. With more free places, all of these can start anyway. */
const HEAD = 32;
/** How long the line is assumed to stay empty while no call is refused. */
const EMPTY_MS = 1_000;

/** The first tasks that wait for one agent. */
export class CallLine {
  readonly #store: Store;
  readonly #agent: string;
  readonly #clock: Clock;
  readonly #waiting = new Map<string, { readonly order: string; readonly until: number }>();
  #readAt = Number.NEGATIVE_INFINITY;

  constructor(store: Store, agent: string, clock: Clock) {
    this.#store = store;
    this.#agent = agent;
    this.#clock = clock;
  }

  /** Reads the head of the line. Returns the order of its first task. */
  async read(): Promise<string | undefined> {
    const head = await readLine(this.#store, this.#agent, HEAD);
    this.#readAt = this.#clock.monotonic();
    for (const { id, order } of head) this.#keep(id, order);
    return head[0]?.order;
  }

  /** Notes that a call was refused, and will come again. */
  refused({ task, order }: CallRequest): void {
    if (order) this.#keep(task, order);
  }

  /** Whether a call may begin, if that leaves `free` places. If so, its task leaves the line. */
  async admits({ task, order }: CallRequest, free: () => number): Promise<boolean> {
    if (order && free() < HEAD) {
      const isKnown = this.#waiting.size === 0 && this.#clock.monotonic() < this.#readAt + EMPTY_MS;
      if (!isKnown) await this.read().catch(() => {});
      const before = this.#current().filter(([id, other]) => id !== task && other.order < order);
      if (before.length > free()) return false;
    }
    this.#waiting.delete(task);
    return true;
  }

  #keep(task: string, order: string): void {
    this.#waiting.set(task, { order, until: this.#clock.monotonic() + KEPT_MS });
    if (this.#waiting.size < 2 * HEAD) return;
    const sorted = this.#current().sort(([, one], [, other]) => (one.order < other.order ? -1 : 1));
    for (const [id] of sorted.slice(HEAD)) this.#waiting.delete(id);
  }

  #current() {
    const now = this.#clock.monotonic();
    for (const [id, { until }] of this.#waiting) if (until <= now) this.#waiting.delete(id);
    return [...this.#waiting];
  }
}
