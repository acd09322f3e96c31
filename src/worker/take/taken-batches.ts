import { del, type Part, type Write } from "../../store/part.ts";
import { inFlightKey } from "../../task/keys/keyspace.ts";

const NOTHING: readonly never[] = [];

/**
 * Each take stores an in-flight list (`hand/`) of its tasks, its *batch*, so that other workers
 * find them if this one dies. This class tracks which of them still run, to delete the list.
 *
 * The list must outlast the batch's last outcome, so that outcome deletes it in its own commit. If
 * the last outcomes are in flight together, another commit deletes it after them. A list that names
 * too many tasks is harmless.
 */
export class TakenBatches {
  readonly #worker: string;
  /** The batches whose take has no answer yet. */
  readonly #taking = new Set<number>();
  readonly #open = new Map<number, { readonly left: Set<string>; isDeleting: boolean }>();
  #next = 1;

  constructor(worker: string) {
    this.#worker = worker;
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
    if (ids.length > 0) this.#open.set(batch, { left: new Set(ids), isDeleting: false });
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

  /** The writes to add to an outcome that is about to be committed. */
  ending(batch: number): readonly Write[] {
    const open = this.#open.get(batch);
    if (open?.left.size !== 1) return NOTHING;
    open.isDeleting = true;
    return [del(inFlightKey(this.#worker, batch))];
  }

  /** Notes that an outcome was `recorded`, or else refused; returns what is left to commit. */
  ended(batch: number, id: string, recorded: boolean): readonly Part[] {
    const open = this.#open.get(batch);
    open?.left.delete(id);
    if (open?.left.size !== 0) return NOTHING;
    this.#open.delete(batch);
    return open.isDeleting && recorded ? NOTHING : this.leftOver(batch);
  }

  /** The part that deletes the entry of a batch, unless the batch has tasks left. */
  leftOver(batch: number): readonly Part[] {
    if (this.#open.has(batch)) return NOTHING;
    return [{ guards: [], writes: [del(inFlightKey(this.#worker, batch))] }];
  }
}
