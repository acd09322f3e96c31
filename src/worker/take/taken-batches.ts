import { del, type Part, type Write } from "../../store/part.ts";
import { inFlightKey } from "../../task/keys/keyspace.ts";

const NOTHING: readonly never[] = [];

/**
 * Tracks when a worker can delete its in-flight lists.
 *
 * Each take stores an in-flight list of its tasks under `hand/`, so that other workers find them if
 * this one dies. The tasks of one take are a batch here, and batches are numbered. The calls for a
 * batch are `begin`, then `taken`, and then `ending` and `ended` around the commit of each task's
 * outcome.
 *
 * The list must exist until the batch's last outcome is stored, so that outcome deletes it in its
 * own commit. If the last outcomes are in flight together, none is known to be last, and a separate
 * part deletes the list after them. A list that names too many tasks is harmless.
 */
export class TakenBatches {
  readonly #worker: string;
  /** The batches whose take has no answer yet. */
  readonly #taking = new Set<number>();
  /**
   * The batches with unfinished tasks: their ids, and whether an outcome that deletes the list is
   * being committed.
   */
  readonly #open = new Map<number, { readonly unfinished: Set<string>; isDeleting: boolean }>();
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

  /** Notes which tasks of a batch were taken. If none, returns the part that deletes its list. */
  taken(batch: number, ids: readonly string[]): readonly Part[] {
    this.#taking.delete(batch);
    if (ids.length > 0) this.#open.set(batch, { unfinished: new Set(ids), isDeleting: false });
    return this.leftOver(batch);
  }

  /**
   * Notes that a take was not sent, was refused, or has ended with an error. If an earlier copy of
   * its commit was applied after all, `unattended.ts` finds the tasks.
   */
  failed(batch: number): void {
    this.#taking.delete(batch);
  }

  /** Whether the worker is looking after this task: it is being taken, or has no outcome yet. */
  attends(batch: number, id: string): boolean {
    return this.#open.get(batch)?.unfinished.has(id) ?? this.#taking.has(batch);
  }

  /** The writes to add to an outcome's commit: for a batch's last task, the list's deletion. */
  ending(batch: number): readonly Write[] {
    const open = this.#open.get(batch);
    if (open?.unfinished.size !== 1) return NOTHING;
    open.isDeleting = true;
    return [del(inFlightKey(this.#worker, batch))];
  }

  /**
   * Notes that a task's outcome was `recorded`, or else refused. Returns the part that deletes the
   * list, if the batch is finished and that outcome has not deleted it.
   */
  ended(batch: number, id: string, recorded: boolean): readonly Part[] {
    const open = this.#open.get(batch);
    open?.unfinished.delete(id);
    if (open?.unfinished.size !== 0) return NOTHING;
    this.#open.delete(batch);
    return open.isDeleting && recorded ? NOTHING : this.leftOver(batch);
  }

  /** The part that deletes the list of a batch; none while the batch has unfinished tasks. */
  leftOver(batch: number): readonly Part[] {
    if (this.#open.has(batch)) return NOTHING;
    return [{ guards: [], writes: [del(inFlightKey(this.#worker, batch))] }];
  }
}
