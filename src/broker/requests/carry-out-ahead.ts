/**
 * Requests (calls made in a user's transaction) are normally carried out in commit order. Some go
 * early: those for an id or key on which a caller waits, and those behind a large transaction. To
 * keep the order, all earlier requests for the same tasks go with them, and so do the earlier
 * requests of their transactions, unless those are large.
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
  readonly subjects: readonly Subjects[];
  /** Requests among `subjects` whose transactions have no earlier ones outside, by number. */
  readonly leading?: ReadonlySet<string>;
  /** Nothing is carried out if there is more than one page. */
  readonly isOnePage?: boolean;
  /** Set by the first search. Requests with higher numbers came later, and are not waited for. */
  newest?: string | undefined;
  /** The numbers of the last page. */
  page?: readonly string[];
  /** Called on progress: the search has grown, or more of a page was moved into the store. */
  onStep?(): void;
}

/**
 * Carries out the next page. Returns whether that was the last one, and throws the error of a
 * request that stays.
 */
export async function carryOutAhead(
  deps: RequestDeps,
  overtaking: Overtaking,
  signal: AbortSignal,
): Promise<boolean> {
  const requests = deps.store.inbox?.requests as StoreRequests;
  const finder = new PageFinder(deps, overtaking, signal);
  for (let rowsBefore = Number.POSITIVE_INFINITY; ; ) {
    const { page, isLast } = await finder.find();
    if (page.length === 0) return true;
    if (!isLast && overtaking.isOnePage) return false;
    const numbers = new Set(page.map(({ number }) => number));
    // Another process may be carrying them out.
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
  // The search is no read of the store, so `fresh-reads.ts` has not seen these revisions.
  const read = await mapConcurrent(storedKeys, ({ key, revision }) =>
    getSince(deps.store, key, revision),
  );
  const entries = read.flatMap((entry) => entry ?? []);
  await carryOutEntries(deps, entries, signal);
  signal.throwIfAborted();
}

/** Finds the first requests that have to be carried out for some subjects. */
class PageFinder {
  readonly #deps: RequestDeps;
  readonly #overtaking: Overtaking;
  readonly #signal: AbortSignal;
  /** The given subjects, and all others of their tasks. */
  readonly #own = new SubjectSet();
  /** The subjects of the requests that only have to precede the own ones. */
  readonly #others = new SubjectSet();
  readonly #lastOfTransaction = new Map<string, WaitingRequest>();

  constructor(deps: RequestDeps, overtaking: Overtaking, signal: AbortSignal) {
    this.#deps = deps;
    this.#overtaking = overtaking;
    this.#signal = signal;
    for (const each of overtaking.subjects) this.#own.add(each);
  }

  /** The page is empty if no request is left. */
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
      const { isCut = false } = found;
      const page = this.#pageIn(this.#committedBefore(found), isCut);
      // After the search, because a request that it has missed may have created a holder.
      for (const set of sets) await set.addAliases(stored);
      const hasLater = [...this.#lastOfTransaction.values()].some((it) => !lastBefore.has(it));
      if (!hasLater && size() === sizeBefore) return { page, isLast: !isCut };
      this.#overtaking.onStep?.();
    }
  }

  /** Drops the requests at the end that came after the first search, or there might be no end. */
  #committedBefore(found: readonly WaitingRequest[]): readonly WaitingRequest[] {
    const { newest } = this.#overtaking;
    if (newest === undefined) return found;
    return found.slice(
      0,
      found.findLastIndex(({ number }) => BigInt(number) <= BigInt(newest)) + 1,
    );
  }

  /** The related requests up to the last own one. Notes their subjects and transactions. */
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
    // If others fill the page, they go first: the own requests may be behind them.
    const isCrowded = isCut && last < 0;
    return found.slice(0, isCrowded ? found.length : last + 1).filter((request) => {
      if (leading?.has(request.number)) return true;
      const before = this.#lastOfTransaction.get(request.transaction);
      const isLater = !before || BigInt(request.number) > BigInt(before.number);
      if (!own.has(request)) {
        const subjects = subjectsOf(request);
        if (isLater && !isCrowded && !this.#others.overlaps(subjects)) return false;
        this.#others.add(subjects);
      }
      if (isLater) this.#lastOfTransaction.set(request.transaction, request);
      return true;
    });
  }
}

/**
 * Carries out the first requests that wait behind a large transaction. Adds the transactions
 * to `skipped` that are stuck, or concern the same tasks as too many others.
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
    const isNamed = subjects.every(({ ids }) => ids.length > 0);
    const overtaking = { subjects, leading, isOnePage: true };
    const isDone = isNamed && (await carryOutAhead(deps, overtaking, signal).catch(() => false));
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
