/**
 * Carries out some requests ahead of their turn: those of a caller's id or key, or those that wait
 * behind a large transaction. Every request that concerns the same tasks goes with them, in order,
 * and so do the earlier requests of their transactions, unless those are large.
 */
import { inLanes } from "../../base/async/lanes.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { REQUEST_PREFIX, type StoreRequests, type WaitingRequest } from "../../store/inbox.ts";
import { getSince } from "../../store/read-since.ts";
import { carryOutEntries, type RequestDeps } from "./carry-out.ts";
import { SubjectSet, type Subjects, subjectsOfRequest } from "./subjects.ts";

/**
 * Returns true when no request with these subjects is left, and false if there are too many to find
 * them. Throws the error of one that stays. `leading` has the numbers of requests that are among
 * `subjects` with all earlier ones of their transactions.
 */
export async function carryOutAhead(
  deps: RequestDeps,
  subjects: readonly Subjects[],
  signal: AbortSignal,
  leading: ReadonlySet<string> = new Set(),
): Promise<boolean> {
  const requests = deps.store.inbox?.requests as StoreRequests;
  const known = new SubjectSet();
  for (const each of subjects) known.add(each);
  const lastOfTransaction = new Map<string, WaitingRequest>();
  for (;;) {
    signal.throwIfAborted();
    const size = known.size;
    const found = await requests.search({
      ...known.filter,
      before: [...lastOfTransaction.values()],
    });
    if (!found) return false;
    let hasLater = false;
    const related = found.filter((request) => {
      if (leading.has(request.number)) return true;
      const its = subjectsOf(request);
      const last = lastOfTransaction.get(request.transaction);
      const isLater = !last || BigInt(request.number) > BigInt(last.number);
      if (isLater && !known.overlaps(its)) return false;
      if (isLater) lastOfTransaction.set(request.transaction, request);
      hasLater ||= isLater;
      known.add(its);
      return true;
    });
    // After the search, because a request that it has missed may have created a holder.
    await known.addAliases(deps.stored);
    if (hasLater || known.size > size) continue;
    if (related.length > 0) await deps.requireAble?.();
    const rows = related.filter(({ stored }) => !stored);
    if (rows.length > 0) await requests.takeInAhead(rows);
    else {
      const places = related.flatMap(({ stored }) => stored ?? []);
      const read = await inLanes(places, ({ key, revision }) =>
        getSince(deps.store, key, revision),
      );
      await carryOutEntries(
        deps,
        read.flatMap((entry) => entry ?? []),
        signal,
      );
      signal.throwIfAborted();
      return true;
    }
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
    const isDone =
      isNamed && (await carryOutAhead(deps, subjects, signal, leading).catch(() => false));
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
