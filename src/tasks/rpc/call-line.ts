/**
 * Gives an agent's last free places to its tasks by priority and age.
 *
 * Workers take tasks in parallel, so calls arrive in any order. The store knows the earlier ones:
 * those that wait in the agent's line (`call/`), and those that are on their way (`expected/`). A
 * task whose producer did not know its agent is in neither while it is taken or given back, so the
 * agent also remembers those that it has refused or seen in the line.
 *
 * A place is kept for {@link KEPT_MS}. That bounds how long a task that waits for a limit or a
 * worker, or is cancelled meanwhile, holds up the others.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import { forgetExpected, readExpected, readLine } from "../../task/read/live-agents.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { CallRequest } from "./protocol.ts";
import { isTaskWanted } from "./task-wanted.ts";

const KEPT_MS = 5_000;
/** Most tasks whose places are kept. With more free places, all of these can start anyway. */
const HEAD = 32;

/** The time of an expected task counts from when it first holds up another one. */
const NOT_YET = Number.POSITIVE_INFINITY;

/** Tasks by id, with their order and until when their place is kept. */
type Kept = Map<string, { readonly order: string; readonly until: number }>;

/** The places of an agent. */
export interface LinePlaces {
  /** Not counting that of the call which is to begin. */
  readonly free: number;
  /** Whether a task has one already. */
  has(task: string): boolean;
  /** On a drained node: whether a task could have one. */
  readonly isOpenTo?: (task: string) => Promise<boolean>;
}

/** The first tasks that wait for one agent. */
export class CallLine {
  /** Whether the agent's role in the store lets it use `expected/`. */
  expects = false;
  readonly #store: Store;
  readonly #agent: string;
  readonly #clock: Clock;
  readonly #waiting: Kept = new Map();
  #expected: Kept = new Map();
  /** The Beat neither releases nor removes these tasks, so no place is kept for them. */
  #unreadable: readonly string[] = [];

  constructor(store: Store, agent: string, clock: Clock) {
    this.#store = store;
    this.#agent = agent;
    this.#clock = clock;
  }

  /** Reads the head of the line. Returns the order of its first task. */
  async read(): Promise<string | undefined> {
    const head = await readLine(this.#store, this.#agent, HEAD);
    for (const { id, order } of head) this.#keep(id, order);
    return head[0]?.order;
  }

  /** Notes that a call was refused, and will come again. */
  refused({ task, order }: CallRequest): void {
    if (order) this.#keep(task, order);
  }

  /** Whether it is the turn of a call that has a place. If so, its task leaves the line. */
  async admits({ task, order }: CallRequest, places: LinePlaces): Promise<boolean> {
    if (order && places.free < HEAD) {
      await Promise.all([this.read(), this.#readExpected()]).catch(() => {});
      const now = this.#clock.monotonic();
      let before = [...this.#waiting, ...this.#expected].filter(
        ([id, other]) => other.order < order && other.until > now && !places.has(id),
      );
      const { isOpenTo } = places;
      if (isOpenTo) {
        const competes = await Promise.all(before.map(([id]) => isOpenTo(id)));
        before = before.filter((_, index) => competes[index]);
      }
      if (new Map(before).size > places.free) {
        for (const [id, { order }] of before) {
          if (this.#expected.get(id)?.until === NOT_YET)
            this.#expected.set(id, { order, until: now + KEPT_MS });
        }
        return false;
      }
    }
    this.#waiting.delete(task);
    return true;
  }

  /** Finds unreadable tasks, and deletes the entries that older workers left of ended tasks. */
  async tidy(): Promise<void> {
    const kept = [...this.#waiting].filter(([, { until }]) => until > this.#clock.monotonic());
    const ids = [...this.#unreadable, ...kept.map(([id]) => id)];
    const reads = await Promise.all(ids.map((id) => readRecords(this.#store, id)));
    this.#unreadable = reads.filter(({ unreadable }) => unreadable).map(({ id }) => id);
    const head = await readExpected(this.#store, this.#agent, HEAD);
    const wanted = await Promise.all(head.map(({ id }) => isTaskWanted(this.#store, id)));
    await forgetExpected(
      this.#store,
      head.filter((_, index) => !wanted[index]),
    );
  }

  /**
   * Reads the first tasks that are on their way, and deletes the entries of those that are late.
   */
  async #readExpected(): Promise<void> {
    const head = this.expects ? await readExpected(this.#store, this.#agent, HEAD) : [];
    const [known, now] = [this.#expected, this.#clock.monotonic()];
    const untilOf = (id: string) => known.get(id)?.until ?? NOT_YET;
    this.#expected = new Map(head.map(({ id, order }) => [id, { order, until: untilOf(id) }]));
    const late = head.filter(({ id }) => untilOf(id) <= now);
    await forgetExpected(this.#store, late);
  }

  #keep(task: string, order: string): void {
    if (this.#unreadable.includes(task)) return;
    const now = this.#clock.monotonic();
    this.#waiting.set(task, { order, until: now + KEPT_MS });
    if (this.#waiting.size < 2 * HEAD) return;
    const current = [...this.#waiting].filter(([, { until }]) => until > now);
    current.sort(([, one], [, other]) => (one.order < other.order ? -1 : 1));
    this.#waiting.clear();
    for (const [id, kept] of current.slice(0, HEAD)) this.#waiting.set(id, kept);
  }
}
