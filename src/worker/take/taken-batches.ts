import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import { del, type Part, type Write } from "../../store/part.ts";
import { handKey } from "../../task/keys/keyspace.ts";

const NOTHING: readonly never[] = [];

/** A batch that ends sooner cannot have lasted from a backup until after its restore. */
const BRIEF_MS = 100;
/** A worker notices a restore within this time. */
const NOTICE_MS = 60_000;
const CLOSED_MAX = 1_000;

interface Batch {
  readonly ids: readonly string[];
  readonly left: Set<string>;
  going: boolean;
  /** When it was taken or, once it is closed, when that happened; by the monotonic clock. */
  at: number;
  /** The store may have lost the outcomes of its tasks. */
  isDoubted: boolean;
}

/**
 * Knows the remaining tasks of each batch that this worker took, so that the batch's `hand/` entry
 * is deleted when none of them runs any more.
 *
 * The entry must not be deleted before the batch's last outcome has landed, or a rescuer would not
 * find the task. So the last outcome deletes the entry in its own commit. If the last outcomes are
 * under way in parallel, another commit deletes it after them. An entry that lists too much is
 * harmless.
 *
 * After a restore, a task may be running again although its outcome had landed, and the last
 * outcome may delete the entry before the worker notices. So closed batches are remembered, too.
 */
export class TakenBatches {
  readonly #worker: string;
  /** The batches whose take has no answer yet. */
  readonly #taking = new Set<number>();
  readonly #open = new Map<number, Batch>();
  readonly #closed = new Map<number, Batch>();
  readonly #clock: Clock;
  #next = 1;

  constructor(worker: string, clock: Clock) {
    this.#worker = worker;
    this.#clock = clock;
  }

  /** Whether there has been any batch. */
  get hasTaken(): boolean {
    return this.#next > 1;
  }

  /** Returns the number of the next batch. Call {@link taken} or {@link failed} for it. */
  begin(): number {
    this.#taking.add(this.#next);
    return this.#next++;
  }

  /** Notes which tasks of a batch were taken; if none, returns the part that deletes its entry. */
  taken(batch: number, ids: readonly string[]): readonly Part[] {
    this.#taking.delete(batch);
    if (ids.length > 0) {
      const at = this.#clock.monotonic();
      this.#open.set(batch, { ids, left: new Set(ids), going: false, at, isDoubted: false });
    }
    return this.leftOver(batch);
  }

  /** A take has failed. If an earlier copy was applied, `unattended.ts` finds its tasks. */
  failed(batch: number): void {
    this.#taking.delete(batch);
  }

  /** Whether a task of a batch is being taken, or has no outcome yet. */
  attends(batch: number, id: string): boolean {
    return this.#open.get(batch)?.left.has(id) ?? this.#taking.has(batch);
  }

  /** Whether any batch has a task without an outcome. */
  has(id: string): boolean {
    return [...this.#open.values()].some(({ left }) => left.has(id));
  }

  /** Notes that the store may have gone back. */
  doubt(): void {
    const since = this.#clock.monotonic() - NOTICE_MS;
    for (const open of this.#open.values()) open.isDoubted = true;
    for (const closed of this.#closed.values()) closed.isDoubted ||= closed.at >= since;
  }

  /** The closed batches whose tasks may be running without an entry, until they are `checked`. */
  get doubted(): { readonly batch: number; readonly ids: readonly string[] }[] {
    return [...this.#closed].flatMap(([batch, { ids, isDoubted }]) =>
      isDoubted ? { batch, ids } : [],
    );
  }

  /** Notes that no task of a closed batch is running in it. */
  checked(batch: number): void {
    this.#closed.delete(batch);
  }

  /** The writes to add to an outcome that is about to be committed. */
  ending(batch: number): readonly Write[] {
    const open = this.#open.get(batch);
    if (open?.left.size !== 1) return NOTHING;
    open.going = true;
    return [del(handKey(this.#worker, batch))];
  }

  /** Notes that an outcome was `recorded`, or else refused; returns what is left to commit. */
  ended(batch: number, id: string, recorded: boolean): readonly Part[] {
    const open = this.#open.get(batch);
    open?.left.delete(id);
    if (open?.left.size !== 0) return NOTHING;
    this.#open.delete(batch);
    const now = this.#clock.monotonic();
    const mayHideTasks = (open.ids.length > 1 || !recorded) && now - open.at >= BRIEF_MS;
    open.at = now;
    if (mayHideTasks) remember(this.#closed, batch, open, CLOSED_MAX);
    return open.going && recorded ? NOTHING : this.leftOver(batch);
  }

  /** The part that deletes the entry of a batch, unless the batch has tasks left. */
  leftOver(batch: number): readonly Part[] {
    if (this.#open.has(batch)) return NOTHING;
    return [{ guards: [], writes: [del(handKey(this.#worker, batch))] }];
  }
}
