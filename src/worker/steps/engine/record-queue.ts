/**
 * Writes a workflow's step records to the store in order, and in batches.
 *
 * Only one write is under way at a time, so earlier records get lower revisions. Records that are
 * added meanwhile go into the next write together. Each record is guarded by the value that it
 * replaces. So if a request is sent twice, the late copy cannot move a record to a later revision.
 */

import { PART_OPS_MAX, partBytes } from "../../../store/limits.ts";
import { keyUnchanged, type Write } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import type { StepRecord, StoredStep } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "./host.ts";

/**
 * The most writes in one part (one atomic change). Ten are left free, because a task's first step
 * may change its stored format (`step-commits.ts`). That writes its state, its in-flight list, four
 * keys for its deadlines, and four permits.
 */
export const WRITES_MAX: number = PART_OPS_MAX - 10;
/** Most bytes written together; one more result of the largest size fits beside them. */
const BYTES_MAX = 200_000;

/** A record that is ready to be stored. */
export interface Draft {
  readonly key: string;
  readonly record: StepRecord;
  readonly write: Write;
}

interface QueuedRecord {
  readonly draft: Draft;
  /** Further writes that must commit together with the record. */
  readonly also: readonly Write[];
  /** Settles when the record is stored. Absent if nobody waits for that. */
  readonly done?: { resolve(step: StoredStep): void; reject(reason: unknown): void };
}

/** The journal's copy of the stored records. */
interface RecordCache {
  get(key: string): StoredStep | undefined;
  markStored(draft: Draft, revision: Revision): StoredStep;
}

/** The records that an attempt has yet to store. */
export class RecordQueue {
  /** The keys of the records that are queued or being written. */
  readonly unsavedKeys: Set<string> = new Set();
  readonly #host: StepsHost;
  readonly #cache: RecordCache;
  #queue: QueuedRecord[] = [];
  #writing: Promise<void> | undefined;

  constructor(host: StepsHost, cache: RecordCache) {
    this.#host = host;
    this.#cache = cache;
  }

  get state(): "saved" | "queued" | "writing" {
    if (this.#writing) return "writing";
    return this.#queue.length > 0 ? "queued" : "saved";
  }

  get length(): number {
    return this.#queue.length;
  }

  /** Queues a record. It replaces a record of the same step that is still in the queue. */
  add(queued: QueuedRecord): void {
    const { key } = queued.draft;
    if (this.unsavedKeys.has(key)) {
      this.#queue = this.#queue.filter(({ draft }) => draft.key !== key);
    }
    this.unsavedKeys.add(key);
    this.#queue.push(queued);
  }

  /** Resolves when all records are stored. */
  flush(): Promise<void> {
    if (this.#queue.length > 0) this.#writing ??= this.#writeAll();
    return this.#writing ?? Promise.resolve();
  }

  /** Removes the records that nobody waits for, and returns their writes. */
  takeUnawaited(): Write[] {
    const unawaited = this.#queue.filter(({ done }) => !done);
    this.#queue = this.#queue.filter(({ done }) => done);
    return unawaited.map(({ draft }) => draft.write);
  }

  async #writeAll(): Promise<void> {
    // Steps that end in the same turn of the event loop are written together.
    await Promise.resolve();
    let batch: readonly QueuedRecord[] = [];
    try {
      for (batch = this.#takeBatch(); batch.length > 0; batch = this.#takeBatch()) {
        const guards = batch.map(({ draft: { key, write } }) =>
          keyUnchanged(write.key, this.#cache.get(key)?.revision ?? 0),
        );
        const writes = batch.flatMap(({ draft, also }) => [draft.write, ...also]);
        // After a lost response, the value of the witness key shows whether the part was applied. A
        // record can serve, because it names the attempt that wrote it, and so is unique.
        const witness = writes[0]?.key ?? "";
        const revision = await this.#host.commits.commit({ guards, writes, witness });
        for (const { draft, done } of batch) {
          const stored = this.#cache.markStored(draft, revision);
          const isQueuedAgain = this.#queue.some((later) => later.draft.key === draft.key);
          if (!isQueuedAgain) this.unsavedKeys.delete(draft.key);
          done?.resolve(stored);
        }
      }
    } catch (error) {
      for (const { done } of [...batch, ...this.#queue.splice(0)]) done?.reject(error);
      throw error;
    } finally {
      this.#writing = undefined;
    }
  }

  /** Removes as many records from the queue as fit one part, and at least one. */
  #takeBatch(): QueuedRecord[] {
    const size = { count: 0, writes: 0, bytes: 0 };
    for (const { draft, also } of this.#queue) {
      size.writes += 1 + also.length;
      size.bytes += partBytes({ guards: [], writes: [draft.write, ...also] });
      const hasGuardLeft = size.count < this.#host.commits.guardsMax;
      const fits = hasGuardLeft && size.writes <= WRITES_MAX && size.bytes <= BYTES_MAX;
      if (size.count > 0 && !fits) break;
      size.count += 1;
    }
    return this.#queue.splice(0, size.count);
  }
}
