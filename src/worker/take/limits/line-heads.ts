/**
 * Reads the first tasks of all lines of a queue.
 *
 * The lines of a few keys fit into one page. Of a limit with more, each read covers only one of the
 * buckets over which lines are spread, because on etcd it costs all keys of its range. The next
 * read skips the rest of a long line, and is shorter if most of a page was not needed. Where
 * keys suffice (`stubs.ts`), buckets are read without values.
 *
 * A starting worker fills its slots from the lines that it reads first. So it begins at a random
 * bucket, and gets the lines of several buckets together. A long line without keys does not wait
 * for its bucket if a page has shown its head: newer tasks of other lines would pass it.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { nextTurn } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { RangeSource } from "../../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../../store/range.ts";
import type { Entry, RangeOptions, RangePage } from "../../../store/store.ts";
import {
  isInKeylessLine,
  LINE_BUCKETS,
  lineRange,
  linesOf,
  linesRange,
  namesOfLine,
} from "../../../task/keys/limit-keys.ts";
import { type StubTemplate, stubsOf, templateOf } from "./stubs.ts";

/** Most entries in one read of lines. */
export const LINES_PAGE = 256;
/** Tasks kept of each line at first. */
const HEAD = 8;
/**
 * Extra entries in a read of a bucket, so that it shows the end of a short line that begins within
 * its limit. A line of unknown length would be read in steps, as a long one (`ready-scan.ts`).
 */
const OVERLAP = 16;
const READS_AT_ONCE = 16;

/** The first tasks of a line. */
export interface LineHead {
  readonly entries: readonly Entry[];
  /** Number of further tasks in the line; `undefined` if the page ended before the line did. */
  readonly rest: number | undefined;
  /** One for each entry, if these have no values. */
  readonly stubs?: readonly ReadyEntry[];
  /** With stubs: the keys of all lines of its page, if they are short enough to read together. */
  readonly neighbours?: readonly string[] | undefined;
}

interface Read {
  readonly range: KeyRange;
  readonly limit: number;
  readonly template: StubTemplate | undefined;
}

/** A page of a bucket; `more` says whether its last line may go on. */
interface BucketPage extends RangePage {
  /** Where the next page begins, if there is one. */
  readonly next?: string;
}

/** Yields the head of each line once, given the `first` page. Throws what the store throws. */
export async function* readLineHeads(
  source: RangeSource,
  runtime: Runtime,
  queue: string,
  first: RangePage,
): AsyncGenerator<readonly LineHead[], void> {
  const large: ({ names: string } & Omit<Read, "range">)[] = [];
  const early = new EarlyHeads();
  for (let page = first; ; ) {
    const heads = headsIn(page);
    const last = page.more ? page.entries.at(-1) : undefined;
    const names = last && namesOfLine(last.key);
    if (names === undefined) yield early.addTo(heads);
    else {
      const isOfLarge = (head: LineHead) => namesOfLine(firstKeyOf(head)) === names;
      const firsts = heads.filter(isOfLarge).flatMap(({ entries }) => entries.slice(0, 1));
      large.push({ names, limit: limitAfter(heads), template: templateOf(firsts) });
      early.keep(heads.filter((head) => isOfLarge(head) && isInKeylessLine(firstKeyOf(head))));
      yield early.addTo(heads.filter((head) => !isOfLarge(head)));
    }
    if (!last) break;
    const start = names === undefined ? afterKey(last.key) : linesOf(queue, names).end;
    page = await source.range({ start, end: linesRange(queue).end }, { limit: LINES_PAGE });
  }
  if (large.length === 0) return;
  const offset = Math.floor(runtime.random.next() * LINE_BUCKETS);
  const buckets = Array.from({ length: LINE_BUCKETS }, (_, at) => (offset + at) % LINE_BUCKETS);
  // Buckets of all limits in turn, so that none waits for all lines of another one.
  const reads = buckets.flatMap((bucket) =>
    large.map(({ names, ...read }) => ({ ...read, range: linesOf(queue, names, bucket) })),
  );
  for await (const heads of readBuckets(source, runtime, reads)) yield early.addTo(heads);
}

/**
 * Heads that are known before their buckets are read. They go with the next other heads, because
 * alone they would fill all slots before any line of a higher priority is known.
 */
class EarlyHeads {
  readonly #lines = new Set<string>();
  readonly #waiting: LineHead[] = [];

  keep(heads: readonly LineHead[]): void {
    for (const head of heads) this.#lines.add(lineRange(firstKeyOf(head)).start);
    this.#waiting.push(...heads);
  }

  addTo(heads: readonly LineHead[]): readonly LineHead[] {
    if (heads.length === 0 || this.#lines.size === 0) return heads;
    const others = heads.filter((head) => !this.#lines.has(lineRange(firstKeyOf(head)).start));
    return [...this.#waiting.splice(0), ...others];
  }
}

function firstKeyOf({ entries }: LineHead): string {
  return entries[0]?.key ?? "";
}

async function* readBuckets(
  source: RangeSource,
  { clock }: Runtime,
  reads: Read[],
): AsyncGenerator<readonly LineHead[], void> {
  let turn = Promise.resolve();
  const read = async ({ range, limit, template }: Read) => {
    // Reads of the embedded store block this thread, so each gets its own turn of the event loop.
    turn = turn.then(() => nextTurn(clock));
    await turn;
    const keys = template && (await readPage(source, range, { limit, keysOnly: true }));
    const stubbed = template && keys && stubbedHeadsIn(keys, template);
    const page = keys && stubbed ? keys : await readPage(source, range, { limit });
    const heads = stubbed ?? headsIn(page);
    if (page.next !== undefined) {
      const rest = { start: page.next, end: range.end };
      reads.push({ range: rest, limit: limitAfter(heads), template });
    }
    return heads;
  };
  while (reads.length > 0) {
    const pages = await Promise.all(reads.splice(0, READS_AT_ONCE).map(read));
    yield pages.flat();
  }
}

/** Reads a page of a bucket. A last line that begins in the overlap is left to the next page. */
async function readPage(
  source: RangeSource,
  range: KeyRange,
  options: RangeOptions & { readonly limit: number },
): Promise<BucketPage> {
  const page = await source.range(range, { ...options, limit: options.limit + OVERLAP });
  const last = page.entries.at(-1);
  if (!page.more || !last) return page;
  const line = lineRange(last.key);
  const at = page.entries.findIndex(({ key }) => key >= line.start);
  if (at < options.limit) return { ...page, next: line.end };
  return { ...page, entries: page.entries.slice(0, at), more: false, next: line.start };
}

function headsIn({ entries, more }: RangePage): LineHead[] {
  const lines = new Map<string, Entry[]>();
  for (const entry of entries) {
    const { start } = lineRange(entry.key);
    const line = lines.get(start);
    if (line) line.push(entry);
    else lines.set(start, [entry]);
  }
  return Array.from(lines.values(), (line, at) => {
    const mayGoOn = more && at === lines.size - 1;
    const head = line.slice(0, HEAD);
    return { entries: head, rest: mayGoOn ? undefined : line.length - head.length };
  });
}

/** The heads in a page of keys; `undefined` if one of them needs its values. */
function stubbedHeadsIn(page: RangePage, template: StubTemplate): LineHead[] | undefined {
  const heads = headsIn(page);
  // A store may return the values all the same.
  if (page.entries.some(({ value }) => value.byteLength > 0)) return heads;
  const areShort = page.entries.length <= HEAD * heads.length;
  const neighbours = areShort ? heads.map((head) => lineRange(firstKeyOf(head)).start) : undefined;
  const stubbed: LineHead[] = [];
  for (const head of heads) {
    const stubs = stubsOf(head.entries, template);
    if (!stubs) return undefined;
    stubbed.push({ ...head, stubs, neighbours });
  }
  return stubbed;
}

/** The size of the next page: twice what was kept of this one. */
function limitAfter(heads: readonly LineHead[]): number {
  const kept = heads.reduce((sum, { entries }) => sum + entries.length, 0);
  return Math.min(LINES_PAGE, 2 * kept);
}
