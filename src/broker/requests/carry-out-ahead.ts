/**
 * Carries out selected requests ahead of the others.
 *
 * A *request* is an enqueue, signal or cancel that a user made inside a database transaction. It
 * starts as a row in the inbox table, is *taken in* (moved into the store) after the commit, and is
 * then carried out. Requests have increasing numbers, and are normally carried out in commit order.
 * Two kinds go ahead: those for a task on which a caller is waiting ({@link carryOutAhead}), and
 * those that are queued behind a large transaction ({@link passLargeTransaction}).
 *
 * The *subjects* of a request are the task id and the key (as for `unique`) that it concerns. To
 * keep the order that users can observe, a request takes along all earlier requests with the same
 * subjects, and the earlier requests of its transaction, unless that is large. Those may take
 * further ones along.
 *
 * A search returns only the first of many requests. They depend on no later one, so a backlog is
 * carried out page by page.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { REQUEST_PREFIX, type StoreRequests, type WaitingRequest } from "../../store/inbox.ts";
import { getSince } from "../../store/read-since.ts";
import { carryOutEntries, type RequestDeps } from "./carry-out.ts";
import { SubjectSet, type Subjects, subjectsOfRequest } from "./subjects.ts";

/** Selects the requests that go early, and keeps the state of the search from page to page. */
export interface Overtaking {
  /** The tasks whose requests go ahead. */
  readonly subjects: readonly Subjects[];
  /**
   * The numbers of requests for `subjects` that are known to be the first of their transactions, so
   * that nothing else from those transactions has to be taken along.
   */
  readonly leading?: ReadonlySet<string>;
  /** Nothing is carried out if there is more than one page. */
  readonly isOnePage?: boolean;
  /** Set by the first search. Requests with higher numbers came later, and are not waited for. */
  newest?: string | undefined;
  /** The numbers of the requests on the most recent page. */
  page?: readonly string[];
  /** Called on progress: the search has grown, or more of a page was moved into the store. */
  onStep?(): void;
}

/**
 * Finds and carries out the next page of requests. Returns whether that was the last page. If a
 * request cannot be carried out now, throws its error.
 */
export async function carryOutAhead(
  deps: RequestDeps,
  overtaking: Overtaking,
  signal: AbortSignal,
): Promise<boolean> {
  const requests = deps.store.inbox?.requests as StoreRequests;
  const finder = new PageFinder(deps, overtaking, signal);
  // Until the whole page is in the store, this takes in its rows and searches again.
  for (let rowsBefore = Number.POSITIVE_INFINITY; ; ) {
    const { page, isLast } = await finder.find();
    if (page.length === 0) return true;
    if (!isLast && overtaking.isOnePage) return false;
    const numbers = new Set(page.map(({ number }) => number));
    // If a request has left the page, it was carried out, perhaps by another process.
    if (overtaking.page?.some((number) => !numbers.has(number))) deps.onConsumed?.();
    overtaking.page = [...numbers];
    await deps.requireAble?.();
    const rows = page.filter(({ stored }) => !stored);
    if (rows.length < rowsBefore) overtaking.onStep?.();
    rowsBefore = rows.length;
    if (rows.length > 0) await requests.takeInAhead(rows);
    else {
      await carryOutStored(deps, page, signal);
      return isLast;
    }
  }
}

async function carryOutStored(
  deps: RequestDeps,
  page: readonly WaitingRequest[],
  signal: AbortSignal,
): Promise<void> {
  const storedKeys = page.flatMap(({ stored }) => stored ?? []);
  // The search bypasses the store's ordinary reads, so a plain `get` might return an older state.
  const read = await mapConcurrent(storedKeys, ({ key, revision }) =>
    getSince(deps.store, key, revision),
  );
  const entries = read.flatMap((entry) => entry ?? []);
  await carryOutEntries(deps, entries, signal);
  signal.throwIfAborted();
}

/**
 * Finds the first page of requests that have to be carried out for some subjects. The *own*
 * requests are those for these subjects; the *others* only have to precede them.
 */
class PageFinder {
  readonly #deps: RequestDeps;
  readonly #overtaking: Overtaking;
  readonly #signal: AbortSignal;
  /** The given subjects, and all other ids and keys that refer to the same tasks. */
  readonly #own = new SubjectSet();
  /** The subjects of the requests that only have to precede the own ones. */
  readonly #others = new SubjectSet();
  /** For each transaction, its last request on the page. The earlier ones must be taken along. */
  readonly #lastOfTransaction = new Map<string, WaitingRequest>();

  constructor(deps: RequestDeps, overtaking: Overtaking, signal: AbortSignal) {
    this.#deps = deps;
    this.#overtaking = overtaking;
    this.#signal = signal;
    for (const each of overtaking.subjects) this.#own.add(each);
  }

  /**
   * Each request that is found may add subjects or transactions, so this searches again until a
   * search adds none. The page is empty if no request is left.
   */
  async find(): Promise<{ readonly page: readonly WaitingRequest[]; readonly isLast: boolean }> {
    const { store, stored } = this.#deps;
    const requests = store.inbox?.requests as StoreRequests;
    const sets = [this.#own, this.#others];
    const size = () => this.#own.size + this.#others.size;
    for (;;) {
      this.#signal.throwIfAborted();
      const [sizeBefore, lastBefore] = [size(), new Set(this.#lastOfTransaction.values())];
      const found = await requests.search({
        ...SubjectSet.filterOf(sets),
        before: [...lastBefore],
      });
      this.#overtaking.newest ??= found.newest;
      // `isCut` means that more requests match than the search has returned.
      const { isCut = false } = found;
      const page = this.#pageIn(this.#committedBefore(found), isCut);
      // Aliases are read after the search: a request that the search missed because it was just
      // carried out may have created the task that now holds one of the keys.
      for (const set of sets) await set.addAliases(stored);
      const hasNewLast = [...this.#lastOfTransaction.values()].some(
        (last) => !lastBefore.has(last),
      );
      if (!hasNewLast && size() === sizeBefore) return { page, isLast: !isCut };
      this.#overtaking.onStep?.();
    }
  }

  /** Drops trailing requests that came after the first search, or the work might never end. */
  #committedBefore(found: readonly WaitingRequest[]): readonly WaitingRequest[] {
    const { newest } = this.#overtaking;
    if (newest === undefined) return found;
    return found.slice(
      0,
      found.findLastIndex(({ number }) => BigInt(number) <= BigInt(newest)) + 1,
    );
  }

  /**
   * Selects from `found` the own requests, and the earlier ones that must precede them. Adds their
   * subjects and transactions to the state of the search.
   */
  #pageIn(found: readonly WaitingRequest[], isCut: boolean): WaitingRequest[] {
    const { leading } = this.#overtaking;
    const isOwn = (request: WaitingRequest) => {
      if (leading?.has(request.number)) return true;
      const subjects = subjectsOf(request);
      if (!this.#own.overlaps(subjects)) return false;
      this.#own.add(subjects);
      return true;
    };
    const own = new Set(found.filter(isOwn));
    const last = found.findLastIndex((request) => own.has(request));
    // If others fill the whole result, all of them go first: the own requests may be behind them.
    const isCrowded = isCut && last < 0;
    return found.slice(0, isCrowded ? found.length : last + 1).filter((request) => {
      if (leading?.has(request.number)) return true;
      const knownLast = this.#lastOfTransaction.get(request.transaction);
      const isAfterKnownLast = !knownLast || BigInt(request.number) > BigInt(knownLast.number);
      if (!own.has(request)) {
        const subjects = subjectsOf(request);
        // Skips a request that neither precedes a needed one in its transaction nor shares a
        // subject with one.
        if (isAfterKnownLast && !isCrowded && !this.#others.overlaps(subjects)) return false;
        this.#others.add(subjects);
      }
      if (isAfterKnownLast) this.#lastOfTransaction.set(request.transaction, request);
      return true;
    });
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
    const leading = new Set(requests.map(({ number }) => number));
    const allHaveIds = subjects.every(({ ids }) => ids.length > 0);
    const overtaking = { subjects, leading, isOnePage: true };
    const isDone = allHaveIds && (await carryOutAhead(deps, overtaking, signal).catch(() => false));
    if (isDone || signal.aborted) return;
    const half = Math.floor(transactions.length / 2);
    if (half === 0) return void skipped.add(transactions[0]?.[0] ?? "");
    await pass(transactions.slice(0, half));
    await pass(transactions.slice(half));
  };
  if (waiting.length > 0) await pass([...groupBy(waiting, ({ transaction }) => transaction)]);
}

function subjectsOf({ stored, number, value }: WaitingRequest): Subjects {
  return subjectsOfRequest({ key: stored?.key ?? REQUEST_PREFIX + number, value });
}
