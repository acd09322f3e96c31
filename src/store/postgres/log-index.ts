/**
 * An index in memory that speeds up reads at past revisions (`past-reader.ts`).
 *
 * The table `log` has one row for each revision, whose array `replaced` holds the entries that the
 * revision overwrote or deleted. The table has no index by key. So this process downloads the keys
 * of those entries, without values, in *segments* of consecutive revisions, and sorts each segment
 * by key. `find` then says in which row, and where in its array, the old entries of a key range
 * are.
 */
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Database } from "./database.ts";

const SEGMENT_READ_MAX = { revisions: 1_000, bytes: 2_097_152 };
/** The index stops growing at this size, which is about a million replaced entries. */
const BYTES_MAX = 134_217_728;
/** Memory for one version, without its key. */
const VERSION_BYTES = 100;
/** A segment with fewer versions is merged with the next one. */
const SEGMENT_MIN = 2_000;

/** An entry that was overwritten or deleted. */
interface Version {
  /** One character for each byte, so that keys sort as on the server. */
  readonly key: string;
  readonly writtenAt: Revision;
  readonly replacedAt: Revision;
  /** Its subscript in the column `replaced` of that revision. */
  readonly position: number;
}

/** The entries replaced in a run of revisions that ends at `to`, sorted by key. */
interface Segment {
  readonly to: Revision;
  readonly versions: readonly Version[];
  readonly bytes: number;
}

/**
 * Covers the entries that were replaced by the revisions after `from` and up to `to`. Rows of the
 * log never change, so the index is valid unless a failover or restore loses the revision `to`.
 */
export class LogIndex {
  from: Revision;
  to: Revision;
  readonly #database: Database;
  #segments: Segment[] = [];
  /** The read of the next segment, which concurrent calls of `extend` share. */
  #extending: Promise<void> | undefined;

  constructor(database: Database, from: Revision) {
    this.#database = database;
    this.from = from;
    this.to = from;
  }

  covers(revision: Revision): boolean {
    return this.from <= revision && revision <= this.to;
  }

  /** Finds up to `limit` entries that existed at `revision` and were replaced at or before `to`. */
  find(range: KeyRange, revision: Revision, limit: number): Version[] {
    const start = Buffer.from(range.start).toString("latin1");
    const end = Buffer.from(range.end).toString("latin1");
    const found: Version[] = [];
    for (const { versions } of this.#segments.filter(({ to }) => to > revision)) {
      for (let at = firstFrom(versions, start); found.length < limit; at += 1) {
        const version = versions[at];
        if (!version || version.key >= end) break;
        if (version.writtenAt <= revision && revision < version.replacedAt) found.push(version);
      }
    }
    return found;
  }

  /** Drops the segments that are not needed to read at `revision` or later. */
  trim(revision: Revision): void {
    this.from = this.#segments.findLast(({ to }) => to <= revision)?.to ?? this.from;
    this.#segments = this.#segments.filter(({ to }) => to > revision);
  }

  /** Reads the log up to `target` at least, unless the index is full or the log ends before. */
  async extend(target: Revision): Promise<void> {
    const bytes = () => this.#segments.reduce((sum, segment) => sum + segment.bytes, 0);
    while (this.to < target && bytes() < BYTES_MAX) {
      const before = this.to;
      this.#extending ??= this.#readSegment().finally(() => {
        this.#extending = undefined;
      });
      await this.#extending;
      if (this.to === before) return;
    }
  }

  async #readSegment(): Promise<void> {
    const text = segmentSql(this.#database.quotedSchema);
    const [row] = await this.#database.read({
      text,
      values: [this.to],
      columns: ["integer?", "text?"],
      isSlow: true,
    });
    const [reached, lines] = row ?? [];
    if (!reached) return;
    const isSmall = (this.#segments.at(-1)?.versions.length ?? 0) < SEGMENT_MIN;
    const merged = isSmall ? this.#segments.pop() : undefined;
    const versions = [...(merged?.versions ?? []), ...(lines?.split(",").map(parseVersion) ?? [])];
    versions.sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)));
    const bytes = versions.reduce((sum, { key }) => sum + key.length + VERSION_BYTES, 0);
    this.to = Number(reached);
    this.#segments.push({ to: this.to, versions, bytes });
  }
}

/**
 * Selects the last revision of the next segment after `$1`, and its replaced entries as a
 * comma-separated list of "{key in hex} {writtenAt} {replacedAt} {position}".
 */
function segmentSql(s: string): string {
  return `select max(l.revision), string_agg(
      encode(o.key, 'hex') || ' ' || o.modified || ' ' || l.revision || ' ' || o.ordinality, ',')
    from (
      select revision, replaced, sum(bytes) over (order by revision) - bytes as before
      from ${s}.log where revision > $1 and revision <= (select ${s}.readable($1))
      order by revision limit ${SEGMENT_READ_MAX.revisions}
    ) l left join lateral unnest(l.replaced) with ordinality o on true
    where l.before < ${SEGMENT_READ_MAX.bytes}`;
}

function parseVersion(line: string): Version {
  const [key = "", writtenAt, replacedAt, position] = line.split(" ");
  return {
    key: Buffer.from(key, "hex").toString("latin1"),
    writtenAt: Number(writtenAt),
    replacedAt: Number(replacedAt),
    position: Number(position),
  };
}

/** The position of the first version whose key is not below `key`. */
function firstFrom(versions: readonly Version[], key: string): number {
  let [low, high] = [0, versions.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((versions[middle] as Version).key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
