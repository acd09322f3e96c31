import { del, type Part, type Write } from "../../store/part.ts";
import { inFlightKey } from "../../task/keys/keyspace.ts";

const NOTHING: readonly never[] = [];

/**
 * Knows the remaining tasks of each batch that this worker took, so that the batch's `hand/` entry
 * is deleted when none of them runs any more.
 *
 * The entry must not be deleted before the batch's last outcome has landed, or a rescuer would not
 * find the task. So the last outcome deletes the entry in its own commit. If the last outcomes are
 * under way in parallel, another commit deletes it after them. An entry that lists too much is
 * harmless.
 */
export class TakenBatches {
  readonly #worker: string;
  /** The batches whose take has no answer yet. */
  readonly #taking = new Set<number>();
  readonly #open = new Map<number, { readonly left: Set<string>; going: boolean }>();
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
    if (ids.length > 0) this.#open.set(batch, { left: new Set(ids), going: false });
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
    open.going = true;
    return [del(inFlightKey(this.#worker, batch))];
  }

  /** Notes that an outcome was `recorded`, or else refused; returns what is left to commit. */
  ended(batch: number, id: string, recorded: boolean): readonly Part[] {
    const open = this.#open.get(batch);
    open?.left.delete(id);
    if (open?.left.size !== 0) return NOTHING;
    this.#open.delete(batch);
    return open.going && recorded ? NOTHING : this.leftOver(batch);
  }

  /** The part that deletes the entry of a batch, unless the batch has tasks left. */
  leftOver(batch: number): readonly Part[] {
    if (this.#open.has(batch)) return NOTHING;
    return [{ guards: [], writes: [del(inFlightKey(this.#worker, batch))] }];
  }
}
