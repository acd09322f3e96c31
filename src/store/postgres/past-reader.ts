import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { RangePage, Revision } from "../store.ts";
import { HistoryLostError } from "../store-errors.ts";
import type { Database } from "./database.ts";
import { sqlStateOf } from "./failure.ts";
import { LogIndex } from "./log-index.ts";
import { type PageQuery, type PageSource, startsOfPages } from "./reader.ts";
import { packed, RAISED } from "./sql/common.ts";
import { columnsWith, resolvedColumns } from "./sql/large-values.ts";
import { bigints, boundsOf, byteArrays, entriesIn, ints } from "./wire.ts";

/** Reads with a higher limit do not use the index. The records of one task are fewer. */
const LIMIT_MAX = 32;
/** Scanning this many of the newest revisions is cheaper than indexing them. */
const RECENT_REVISIONS = 4;
/** The index is built only after this many scans, because it costs about as much as they do. */
const SCANS_MAX = 3;
/** Interval at which the part of the index that no read has needed is freed. */
const TRIM_MS = 30_000;

/**
 * # Makes many small reads at past revisions cheap
 *
 * All range reads of the store pass through this class, and most go straight on to `PageSource`. To
 * read at a past revision, the server scans all of the log since then, because an index by key
 * would slow down every commit. A watch that is behind reads one task after another, each at its
 * own revision, and would take quadratic time.
 *
 * So after a few such scans this process builds a {@link LogIndex}, which knows where in the log
 * the replaced entries of each key are. A read then takes the range as of the index's last
 * revision, drops the entries written after the wanted revision, and adds those replaced in
 * between.
 *
 * The index only affects the cost of a read: the server checks each time that it has both
 * revisions, and whatever the index cannot answer is scanned.
 */
export class PastReader {
  readonly #database: Database;
  readonly #pages: PageSource;
  readonly #clock: Clock;
  #index: LogIndex | undefined;
  /** The reads that the server had to scan for, since the index was last created or trimmed. */
  #scans = 0;
  /** The oldest revision that was read since the last trim. */
  #oldest: Revision | undefined;
  #cancelTrim: CancelTimer | undefined;

  constructor(database: Database, pages: PageSource, clock: Clock) {
    this.#database = database;
    this.#pages = pages;
    this.#clock = clock;
  }

  read(query: PageQuery): Promise<RangePage> {
    const { revision, limit, count } = query;
    const isOld =
      revision !== undefined && revision < this.#database.highestRevision - RECENT_REVISIONS;
    const isSmall = !count && limit <= LIMIT_MAX;
    return isOld && isSmall ? this.#readOld(query, revision) : this.#pages.read(query);
  }

  close(): void {
    this.#cancelTrim?.();
    this.#index = undefined;
  }

  async #readOld(query: PageQuery, revision: Revision): Promise<RangePage> {
    this.#oldest = Math.min(this.#oldest ?? revision, revision);
    this.#cancelTrim ??= this.#clock.after(TRIM_MS, this.#trim);
    if (this.#scans >= SCANS_MAX && !this.#index?.covers(revision)) {
      this.#index = new LogIndex(this.#database, revision);
      this.#scans = 0;
    }
    try {
      const page = await this.#readIndexed(query, revision);
      if (page) return page;
    } catch (error) {
      const isAhead = sqlStateOf((error as Error).cause) === RAISED.ahead;
      if (!isAhead && !(error instanceof HistoryLostError)) throw error;
      // A failover may have lost the end of the index, but not `revision`.
      this.#index = undefined;
    }
    const page = await this.#pages.read(query);
    // The index answers only reads that fit into one page, so others are no reason to build it.
    if (!page.more) this.#scans += 1;
    return page;
  }

  /** `undefined` if the index lacks the revision, or the range does not fit into one page. */
  async #readIndexed(query: PageQuery, revision: Revision): Promise<RangePage | undefined> {
    const { range, limit, keysOnly = false } = query;
    const index = this.#index;
    if (!index || revision < index.from) return undefined;
    await index.extend(this.#database.highestRevision - RECENT_REVISIONS);
    const versions = index.find(range, revision, limit + 1);
    if (!index.covers(revision) || versions.length > limit) return undefined;
    const [starts, stops] = [startsOfPages([query]), byteArrays([range.end])];
    const page = [starts, stops, ints([limit]), boundsOf([range])];
    const logRows = bigints(versions.map(({ replacedAt }) => replacedAt));
    const positions = ints(versions.map(({ position }) => position));
    const [row] = await this.#database.read({
      text: indexedSql(this.#database.quotedSchema, keysOnly),
      values: [...page, index.to, logRows, positions, revision],
      columns: ["integer", "boolean", "hex?", "hex?"],
      isSlow: true,
    });
    const [newest, more, atIndexEnd, replaced] = row ?? [];
    // If the answer may come from a new server, this first checks that no writes were lost.
    await this.#database.noteOrProve(Number(newest), 0);
    const unchanged = entriesIn(atIndexEnd).filter(({ modRevision }) => modRevision <= revision);
    const entries = [...unchanged, ...entriesIn(replaced)];
    const fitsOnePage = more === "f" && entries.length <= limit;
    if (!fitsOnePage) return undefined;
    entries.sort((a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key)));
    return { entries, revision, more: false };
  }

  /** Frees the revisions that no read has needed since the last trim; if none was read, all. */
  readonly #trim = (): void => {
    if (this.#oldest === undefined) this.#index = undefined;
    else this.#index?.trim(this.#oldest);
    this.#oldest = undefined;
    this.#scans = 0;
    this.#cancelTrim = this.#index && this.#clock.after(TRIM_MS, this.#trim);
  };
}

/**
 * Selects the newest revision, the page `$1` to `$4` as of the index's end `$5`, and the entries in
 * the log's rows `$6` at the positions `$7`. It fails if the server lacks the revision `$8`.
 * "materialized" unpacks a row of the log once, not for each field of the entry.
 */
function indexedSql(s: string, keysOnly: boolean): string {
  const columns = keysOnly ? columnsWith("''::bytea", "(entry)") : resolvedColumns(s, "(entry)");
  return `with replaced as materialized (
      select (select l.replaced[v.n] from ${s}.log l where l.revision = v.revision) as entry
      from unnest($6::bigint[], $7::int[]) v(revision, n)
    )
    select ${s}.readable($8), more, page,
      (select encode(string_agg(${packed("e")}, ''), 'hex')
        from (select ${columns} from replaced offset 0) e)
    from ${s}.pages($1, $2, $3, $4, $5, false)`;
}
