/**
 * # Detecting that etcd has lost writes (`../epochs.ts`)
 *
 * A restore replaces all servers, so it shows as a new connection. Before one is used for keys, the
 * newest changes that this process has seen are looked up over it. A restored etcd may have the
 * same cluster id, and a higher revision by then. But history never changes: if a key, read as of
 * the revision of a put, is not what this process has seen, that revision was lost.
 *
 * Say this process has seen a put at revision 10, and 50 as the highest revision. Its key is read
 * up to three times, until one read decides:
 *
 * 1. In the present. The same put means "kept", and an older entry "lost".
 * 2. If the key was overwritten or deleted since: as of 10, where it must be exactly that put.
 * 3. If 10 is compacted: as of 50. Only an older or a different entry means "lost" there.
 *
 * If 50 is compacted too, as after the recommended restore, the verdict is "unknown". One loss goes
 * unnoticed: a restore without a revision bump, after which etcd reaches 50 again and is compacted
 * to between 10 and 50, all before this process is back.
 *
 * A process that has read only absent keys has seen no change, but a revision. It reads one of
 * those keys again, and a lower revision means "lost".
 *
 * A proxy that keeps its connections to clients, such as `etcd grpc-proxy`, hides a restore, unless
 * it ends their watches.
 */
import type { ProofVerdict } from "../epochs.ts";
import type { Part } from "../part.ts";
import type { Entry, PartResult, RangeOptions, RangePage, Revision, WatchEvent } from "../store.ts";

/** Most deletions after the newest put that are looked up. */
const DELETIONS_MAX = 4;

/**
 * A linearizable read of one key as of `revision`; 0 means now. `undefined` if that revision is
 * compacted, or the key may not be read.
 */
export type ReadKey = (key: string, revision: Revision) => Promise<RangePage | undefined>;

/** A write of a key that this process has seen. The value is absent if only the key was read. */
type Put = Pick<Entry, "key" | "modRevision"> & { readonly value?: Uint8Array };
type Deletion = Pick<Entry, "key" | "modRevision">;

/**
 * Remembers the newest put that this process has seen, and a few deletions after it. The driver
 * reports each read, watch event and commit here. `prove` later looks these changes up in etcd,
 * with the verdict "kept", "lost" or "unknown". After a loss, the driver starts a new witness.
 */
export class HistoryWitness {
  #put: Put | undefined;
  /** Later than the put, newest last. */
  #deletions: Deletion[] = [];
  /** A key that this process may read, by which it can ask for the revision. */
  #readableKey: string | undefined;
  /** The highest revision in any answer. */
  #revision: Revision = 0;

  /** Whether there is anything to prove. */
  get isKnown(): boolean {
    return this.#put !== undefined || this.#deletions.length > 0 || this.#readableKey !== undefined;
  }

  /** The highest revision that was seen. */
  get revision(): Revision {
    return this.#revision;
  }

  /**
   * Notes a revision from any response, even one without entries. `../fresh-reads.ts` refuses reads
   * below the highest revision seen, so if the loss of that revision went unnoticed, it would
   * refuse all reads.
   */
  noteRevision(revision: Revision): void {
    this.#revision = Math.max(this.#revision, revision);
  }

  /** Notes the entries that a read has returned, which began at the key `start`. */
  noteRead(start: string, { entries, revision }: RangePage, { keysOnly }: RangeOptions = {}): void {
    this.#readableKey = start;
    this.noteRevision(revision);
    for (const entry of entries) {
      this.#notePut(keysOnly ? { key: entry.key, modRevision: entry.modRevision } : entry);
    }
  }

  /** Notes the events of a watch, which are in order. */
  noteEvents(events: readonly WatchEvent[]): void {
    const last = events.at(-1);
    if (!last) return;
    this.noteRevision(last.modRevision);
    const put = events.findLast((event) => event.type === "put");
    if (put) this.#notePut(put.entry);
    if (last.type === "delete") this.#noteDeletion(last);
  }

  /**
   * Notes the results of a commit. An applied part shows its writes, and a failed one the entries
   * that it has read.
   */
  noteCommit(parts: readonly Part[], results: readonly PartResult[]): void {
    for (const [index, { applied, revision: modRevision, reads }] of results.entries()) {
      this.noteRevision(modRevision);
      for (const entry of reads) if (entry) this.#notePut(entry);
      // All parts share the revision, so one put stands for them.
      if (!applied || (this.#put?.value && this.#put.modRevision === modRevision)) continue;
      for (const write of (parts[index] as Part).writes) {
        if (write.op === "put") this.#notePut({ key: write.key, value: write.value, modRevision });
        else this.#noteDeletion({ key: write.key, modRevision });
      }
    }
  }

  /** Checks that the server still has the noted changes. Throws what `read` throws. */
  async prove(read: ReadKey): Promise<{ verdict: ProofVerdict; revision: Revision }> {
    // Copied, because answers that arrive during the reads change the fields.
    const [put, deletions, highestSeen] = [this.#put, this.#deletions, this.#revision];
    const keys = [...deletions, ...(put ? [put] : [])].map(({ key }) => key);
    if (keys.length === 0 && this.#readableKey !== undefined) keys.push(this.#readableKey);
    const pages = await Promise.all(keys.map((key) => read(key, 0)));
    const revision = Math.max(0, ...pages.map((page) => page?.revision ?? 0));
    // All reads were denied, since a role may write keys that it cannot read. Nothing can be
    // checked.
    if (revision === 0) return { verdict: "kept", revision };
    // A deletion was lost if its key exists now and was created before the deletion.
    const isUndone = ({ modRevision }: Deletion, index: number) =>
      (pages[index]?.entries[0]?.createRevision ?? modRevision) < modRevision;
    if (revision < highestSeen || deletions.some(isUndone)) return { verdict: "lost", revision };
    const pageOfPut = pages[deletions.length];
    if (!put || !pageOfPut) return { verdict: "kept", revision };
    return { verdict: await verdictOn(put, pageOfPut, highestSeen, read), revision };
  }

  #notePut(put: Put): void {
    const known = this.#put?.modRevision ?? 0;
    if (put.modRevision < known || (put.modRevision === known && this.#put?.value)) return;
    this.#put = put;
    if (this.#deletions.length === 0) return;
    this.#deletions = this.#deletions.filter(({ modRevision }) => modRevision > put.modRevision);
  }

  #noteDeletion(deletion: Deletion): void {
    const newest = this.#deletions.at(-1) ?? this.#put;
    if (deletion.modRevision <= (newest?.modRevision ?? 0)) return;
    this.#deletions = [...this.#deletions.slice(1 - DELETIONS_MAX), deletion];
  }
}

/** Decides whether etcd still has `put`, in the three steps at the top of this file. */
async function verdictOn(
  put: Put,
  presentPage: RangePage,
  highestSeen: Revision,
  read: ReadKey,
): Promise<ProofVerdict> {
  if (!isReplacedIn(presentPage, put)) return compareWithPut(presentPage, put);
  const pageAtPut = await read(put.key, put.modRevision);
  if (pageAtPut) return compareWithPut(pageAtPut, put);
  const pageAtHighest = await read(put.key, highestSeen);
  if (!pageAtHighest) return "unknown";
  return isReplacedIn(pageAtHighest, put) ? "kept" : compareWithPut(pageAtHighest, put);
}

/** Whether the page shows the put's key as absent, or as written again later. */
function isReplacedIn({ entries: [entry] }: RangePage, put: Put): boolean {
  return !entry || entry.modRevision > put.modRevision;
}

/** "kept" if the page has exactly the entry that `put` wrote, else "lost". */
function compareWithPut({ entries: [entry] }: RangePage, put: Put): ProofVerdict {
  if (entry?.modRevision !== put.modRevision) return "lost";
  return put.value && Buffer.compare(entry.value, put.value) !== 0 ? "lost" : "kept";
}
