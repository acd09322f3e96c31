/**
 * A request is an enqueue, signal or cancel that a user has made inside a database transaction.
 * Requests are normally carried out in commit order, but this file lets two kinds go ahead: those
 * for a task on which a caller is waiting ({@link carryOutAhead}), and those that are queued behind
 * a large transaction ({@link passLargeTransaction}).
 *
 * The order that users can observe must stay. So a request is preceded by all earlier requests with
 * the same subjects (task ids, or keys such as that of `unique`), and by the earlier ones of its
 * transaction, unless that is large. For example, a caller waits for task `b`, and these requests
 * wait, in three transactions:
 *
 * [1: enqueue a] [2: enqueue c] [3: signal a, 4: enqueue b, 5: enqueue d]
 *
 * The first search finds 4. The next adds 3, which precedes it in its transaction, and the next
 * adds 1, which concerns `a` too. So 1, 3 and 4 are carried out, while 2 and 5 stay.
 *
 * A search returns only the first of many requests. They depend on no later one, so a backlog is
 * carried out page by page.
 *
 * No search by subjects finds the requests that an event must follow. So for an event, all requests
 * are taken in, and the earlier ones are read.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { REQUEST_PREFIX, type StoreRequests, type WaitingRequest } from "../../store/inbox.ts";
import { getSince } from "../../store/read-since.ts";
import { carryOutEntries, type RequestDeps } from "./carry-out.ts";
import { precedingEvents } from "./event-order.ts";
import { uncheckedRequestIn } from "./request-record.ts";
import { SubjectSet, type Subjects, subjectsOfRequest } from "./subjects.ts";

/** Selects the requests that go early, and keeps the state of the search from page to page. */
export interface AheadSearch {
  /** The tasks whose requests go ahead. */
  readonly subjects: readonly Subjects[];
  /**
   * The numbers of requests for `subjects` that are known to be the first of their transactions, so
   * that nothing else from those transactions has to precede them.
   */
  readonly firstOfTransactions?: ReadonlySet<string>;
  /** Nothing is carried out if there is more than one page. */
  readonly isOnePage?: boolean;
  /** Set by the first search. Requests with higher numbers came later, and are not waited for. */
  newest?: string | undefined;
  /** The numbers of the requests on the most recent page. */
  page?: readonly string[];
  /** Called on progress: the search has grown, or more of a page was moved into the store. */
  onProgress?(): void;
}

/**
 * Finds and carries out the next page of requests. Returns whether that was the last page. If a
 * request cannot be carried out now, throws its error.
 */
export async function carryOutAhead(
  deps: RequestDeps,
  search: AheadSearch,
  signal: AbortSignal,
): Promise<boolean> {
  const requests = deps.store.inbox?.requests as StoreRequests;
  const finder = new PageFinder(deps, search, signal);
  // Until the whole page is in the store, this moves its rows there and searches again.
  for (let rowsBefore = Number.POSITIVE_INFINITY; ;) {
    const { page, isLast } = await finder.find();
    if (page.length === 0) return isLast;
    if (!isLast && search.isOnePage) return false;
    const numbers = new Set(page.map(({ number }) => number));
    // If a request has left the page, it was carried out, perhaps by another process.
    if (search.page?.some((number) => !numbers.has(number))) deps.onConsumed?.();
    search.page = [...numbers];
    await deps.requireAble?.();
    const rows = page.filter(({ stored }) => !stored);
    if (rows.length < rowsBefore) search.onProgress?.();
    rowsBefore = rows.length;
    if (rows.length > 0) {
      await requests.takeInAhead(rows);
      continue;
    }
    const storedKeys = page.flatMap(({ stored }) => stored ?? []);
    // The search bypasses the store's ordinary reads, so a plain `get` might return an older state.
    const read = await mapConcurrent(storedKeys, ({ key, revision }) =>
      getSince(deps.store, key, revision),
    );
    const entries = read.flatMap((entry) => entry ?? []);
    const isDone = await carryOutEntries(deps, entries, signal);
    signal.throwIfAborted();
    return isLast && isDone;
  }
}

/** Finds the first page of the requests for the wanted subjects, and of those that precede them. */
class PageFinder {
  readonly #deps: RequestDeps;
  readonly #search: AheadSearch;
  readonly #signal: AbortSignal;
  /** The given subjects, and all other ids and keys that refer to the same tasks. */
  readonly #wanted = new SubjectSet();
  /** The subjects of the requests that only have to precede the wanted ones. */
  readonly #preceding = new SubjectSet();
  /** For each transaction, its last request on the page. The earlier ones must precede it. */
  readonly #lastOfTransaction = new Map<string, WaitingRequest>();
  /** The numbers of the requests that have been examined for events. */
  readonly #examined = new Set<string>();
  /** Set if events must follow too many requests. The page then ends at this key. */
  #cutAt: string | undefined;

  constructor(deps: RequestDeps, search: AheadSearch, signal: AbortSignal) {
    this.#deps = deps;
    this.#search = search;
    this.#signal = signal;
    for (const each of search.subjects) this.#wanted.add(each);
  }

  /**
   * Each request that is found may add subjects or transactions, so this searches again until a
   * search adds none. The page is empty if no request is left.
   */
  async find(): Promise<{ readonly page: readonly WaitingRequest[]; readonly isLast: boolean }> {
    const { store, stored: encodedStore } = this.#deps;
    const requests = store.inbox?.requests as StoreRequests;
    const sets = [this.#wanted, this.#preceding];
    const size = () => this.#wanted.size + this.#preceding.size;
    for (;;) {
      this.#signal.throwIfAborted();
      const sizeBefore = size();
      const lastBefore = new Set(this.#lastOfTransaction.values());
      const found = await requests.search({
        ...SubjectSet.filterOf(sets),
        before: [...lastBefore],
      });
      this.#search.newest ??= found.newest;
      // `isCut` means that more requests match than the search has returned.
      const { isCut = false } = found;
      const page = this.#selectPage(this.#committedBefore(found), isCut);
      if (await this.#addBeforeEvents(page)) continue;
      // Aliases are read after the search: a request that the search missed because it was just
      // carried out may have created the task that now holds one of the keys.
      for (const set of sets) await set.addAliases(encodedStore);
      const hasNewLast = [...this.#lastOfTransaction.values()].some(
        (last) => !lastBefore.has(last),
      );
      if (!hasNewLast && size() === sizeBefore) return this.#upToCut(page, !isCut);
      this.#search.onProgress?.();
    }
  }

  /** Adds the subjects of what the page's new events must follow. False if it has none. */
  async #addBeforeEvents(page: readonly WaitingRequest[]): Promise<boolean> {
    const unexamined = page.filter(({ number }) => !this.#examined.has(number));
    const events = unexamined.filter(({ value }) => uncheckedRequestIn(value).event);
    const last = events.at(-1);
    // Rows come last. Taken in ahead of others, an event would seem to be the earlier.
    if (last && !last.stored) {
      await this.#deps.store.inbox?.requests?.takeIn();
      return true;
    }
    for (const { number } of unexamined) this.#examined.add(number);
    if (!last?.stored) return false;
    const records = events.map(({ value }) => uncheckedRequestIn(value));
    const onPage = () => this.#search.onProgress?.();
    const found = await precedingEvents(this.#deps.stored, records, last.stored.key, onPage);
    for (const subjects of found.subjects) this.#preceding.add(subjects);
    this.#cutAt = [this.#cutAt, found.cutAt].sort()[0];
    return true;
  }

  #upToCut(page: readonly WaitingRequest[], isLast: boolean) {
    const cutAt = this.#cutAt;
    if (page.length === 0) return { page, isLast: true };
    if (cutAt === undefined) return { page, isLast };
    return { page: page.filter(({ stored }) => stored && stored.key <= cutAt), isLast: false };
  }

  /** Drops trailing requests that came after the first search, or the work might never end. */
  #committedBefore(found: readonly WaitingRequest[]): readonly WaitingRequest[] {
    const { newest } = this.#search;
    if (newest === undefined) return found;
    const last = found.findLastIndex(({ number }) => BigInt(number) <= BigInt(newest));
    return found.slice(0, last + 1);
  }

  /**
   * Selects from `found` the wanted requests, and the earlier ones that must precede them. Adds
   * their subjects and transactions to the next search.
   */
  #selectPage(found: readonly WaitingRequest[], isCut: boolean): WaitingRequest[] {
    const { firstOfTransactions } = this.#search;
    const wanted = this.#collectWanted(found);
    const lastWanted = found.findLastIndex((request) => wanted.has(request));
    // If others fill the whole result, all of them go first: wanted requests may be behind them.
    const needsAll = isCut && lastWanted < 0;
    const page: WaitingRequest[] = [];
    for (const request of needsAll ? found : found.slice(0, lastWanted + 1)) {
      const last = this.#lastOfTransaction.get(request.transaction);
      const precedesLast = last !== undefined && BigInt(request.number) <= BigInt(last.number);
      if (!wanted.has(request)) {
        const subjects = subjectsOf(request);
        const isNeeded = needsAll || precedesLast || this.#preceding.overlaps(subjects);
        if (!isNeeded) continue;
        this.#preceding.add(subjects);
      }
      page.push(request);
      if (precedesLast || firstOfTransactions?.has(request.number)) continue;
      this.#lastOfTransaction.set(request.transaction, request);
    }
    return page;
  }

  /** Returns the requests for the wanted subjects. Their other subjects become wanted too. */
  #collectWanted(found: readonly WaitingRequest[]): Set<WaitingRequest> {
    const wanted = new Set<WaitingRequest>();
    for (const request of found) {
      if (!this.#search.firstOfTransactions?.has(request.number)) {
        const subjects = subjectsOf(request);
        if (!this.#wanted.overlaps(subjects)) continue;
        this.#wanted.add(subjects);
      }
      wanted.add(request);
    }
    return wanted;
  }
}

/**
 * Carries out the first requests of the transactions that wait behind a large one. It tries them
 * all together, and after a failure each half, down to single transactions. A transaction that is
 * stuck, or concerns the same tasks as too many others, is added to `skipped`.
 */
export async function passLargeTransaction(
  deps: RequestDeps,
  skipped: Set<string>,
  signal: AbortSignal,
): Promise<void> {
  const waiting = (await deps.store.inbox?.requests?.behindLarge([...skipped])) ?? [];
  const pass = async (transactions: readonly [string, WaitingRequest[]][]): Promise<void> => {
    const requests = transactions.flatMap(([, own]) => own);
    const subjects = requests.map(subjectsOf);
    const firstOfTransactions = new Set(requests.map(({ number }) => number));
    const allHaveIds = subjects.every(({ ids }) => ids.length > 0);
    const search = { subjects, firstOfTransactions, isOnePage: true };
    const isDone = allHaveIds && (await carryOutAhead(deps, search, signal).catch(() => false));
    if (isDone || signal.aborted) return;
    const half = Math.floor(transactions.length / 2);
    if (half === 0) return void skipped.add(transactions[0]?.[0] ?? "");
    await pass(transactions.slice(0, half));
    await pass(transactions.slice(half));
  };
  if (waiting.length > 0) await pass([...Map.groupBy(waiting, ({ transaction }) => transaction)]);
}

function subjectsOf({ stored, number, value }: WaitingRequest): Subjects {
  return subjectsOfRequest({ key: stored?.key ?? REQUEST_PREFIX + number, value });
}
