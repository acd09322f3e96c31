/**
 * A call in a user's transaction may leave a request, which is carried out after the commit. A
 * later call for the same id or key must not overtake it, so the caller carries it out first.
 *
 * Until the store has had a request, a call does not look for any. Its commit has a guard instead,
 * which fails once there has been one. Then the requests are carried out, and the commit is sent
 * again.
 */
import { messageOf } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { BoundedStore } from "../../store/bounded-store.ts";
import { REQUEST_PREFIX, type StoreRequests } from "../../store/inbox.ts";
import { keyAbsent, type Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { InvalidCommitError, StoreBusyError, StoreError } from "../../store/store-errors.ts";
import { explainedIfTooLarge } from "../../task/changes/too-large.ts";
import { CODEC_LAYOUT, DecodeFailedError } from "../../task/codec/codec.ts";
import { decodePublished } from "../../task/enqueue/published-definition.ts";
import { DEFINITIONS_RANGE } from "../../task/keys/definition-keys.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { requireId } from "../../task/keys/names.ts";
import { joinedId } from "../../task/read/requested-task.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { readMeta } from "../../task/records/meta.ts";
import type { RequestDeps } from "./carry-out.ts";
import { CatchUp, NO_PROGRESS_MS } from "./catch-up.ts";
import { type Subjects, subjectsOfChange } from "./subjects.ts";

/** A call that has to follow requests. */
export interface OrderedCall {
  readonly subjects: Subjects;
  /** If the requests make no progress, this is awaited and the call goes ahead. */
  readonly beforeGoingAhead?: (() => unknown) | undefined;
  /** Aborts when the caller gives up. */
  readonly signal?: AbortSignal | undefined;
}

/** Puts the calls of one app after the committed requests. */
export class RequestOrder {
  readonly #deps: (() => RequestDeps) | undefined;
  /** For each id and claim, the end of the last wait that a call has begun for it. */
  readonly #lastWaits = new Map<string, Promise<unknown>>();
  /** Calls with the same subjects share their work. */
  readonly #catchUps = new Map<string, CatchUp>();

  /** Without `deps`, calls run at once. */
  constructor(deps?: () => RequestDeps) {
    this.#deps = deps;
  }

  /** Whether {@link run} has anything to do on this store. */
  appliesTo(store: Store): boolean {
    return this.#deps !== undefined && store.inbox?.requests !== undefined;
  }

  /** Like {@link run}, for a change of the task that has this id, or that the id has joined. */
  async change<T>(
    store: Store,
    id: string,
    act: (store: Store, id: string) => Promise<T>,
    beforeGoingAhead?: () => unknown,
  ): Promise<T> {
    const call = { subjects: subjectsOfChange(requireId(id)), beforeGoingAhead };
    try {
      return await this.run(store, call, async (on) =>
        act(on, store.inbox?.requests?.isUsed ? await joinedId(store, id) : id),
      );
    } catch (error) {
      throw explainedIfTooLarge(error);
    }
  }

  /**
   * Calls `act` with the store that it has to use.
   *
   * @throws StoreBusyError (`STORE_BUSY`) after 5 s without progress. Nothing was written then.
   */
  async run<T>(store: Store, call: OrderedCall, act: (store: Store) => Promise<T>): Promise<T> {
    const requests = store.inbox?.requests;
    const { ids, claims } = call.subjects;
    if (!requests || !this.#deps || ids.length + claims.length === 0) return act(store);
    let caughtUp: Promise<void> | undefined;
    const wait = () => this.#inCallOrder(call.subjects, this.#catchUp(requests, call));
    const catchUp = () => {
      caughtUp ??= new BoundedStore(store, call.signal).until(wait);
      return caughtUp;
    };
    if (!requests.isUsed) {
      const guarded = new UntilRequested(store, requests, catchUp);
      const [outcome] = await Promise.allSettled([act(guarded)]);
      const isFailure = outcome.status === "rejected" && outcome.reason instanceof StoreError;
      // An outcome that rests on reads alone, such as "not found", has met no guard.
      if (!guarded.hasCommitted && !isFailure) await requests.isWaiting();
      if (guarded.hasCommitted || isFailure || !requests.isUsed) {
        if (outcome.status === "rejected") throw outcome.reason;
        return outcome.value;
      }
    }
    await catchUp();
    return act(store);
  }

  /** Settles like `wait`, but after the earlier waits for the same tasks, so no call overtakes. */
  #inCallOrder<T>({ ids, claims }: Subjects, wait: Promise<T>): Promise<T> {
    const names = [...ids, ...claims];
    const earlier = new Set(names.map((name) => this.#lastWaits.get(name)));
    const inOrder = Promise.allSettled([wait, ...earlier]).then(() => wait);
    const settled = Promise.allSettled([inOrder]).then(() => {
      for (const name of names)
        if (this.#lastWaits.get(name) === settled) this.#lastWaits.delete(name);
    });
    for (const name of names) this.#lastWaits.set(name, settled);
    return inOrder;
  }

  async #catchUp(requests: StoreRequests, call: OrderedCall): Promise<void> {
    const { subjects, beforeGoingAhead } = call;
    if (!(await requests.isWaiting())) return;
    const name = JSON.stringify(subjects);
    const deps = (this.#deps as () => RequestDeps)();
    const catchUp =
      this.#catchUps.get(name) ?? new CatchUp(deps, subjects, () => this.#catchUps.delete(name));
    this.#catchUps.set(name, catchUp);
    if (await catchUp.wait(call.signal)) return;
    if (beforeGoingAhead) return void (await beforeGoingAhead());
    const { failure } = catchUp;
    const why = failure === undefined ? "" : ` ${messageOf(failure)}`;
    throw new StoreBusyError(
      `Nothing was changed: a committed transaction has an earlier request for ` +
        `${firstFew([...subjects.ids, ...subjects.claims], 3)}, which has made no progress for ` +
        `${NO_PROGRESS_MS / 1_000} s.${why} Try again later. If this lasts, run: etask doctor`,
      { cause: failure },
    );
  }
}

/**
 * A caller without the codec of the workers would store a payload from SQL in plain text.
 *
 * @throws DecodeFailedError (`DECODE_FAILED`) unless the store is known to have no codec.
 */
export async function requireNoCodec(store: Store): Promise<void> {
  const [meta, definitions] = await Promise.all([
    store.get(META_KEY),
    readNamed(store, DEFINITIONS_RANGE, decodePublished),
  ]);
  const { schema = 1, unused } = meta ? readMeta(meta) : {};
  const allowsCodec = schema >= CODEC_LAYOUT.layout;
  const isPlain = definitions.size > 0 && ![...definitions.values()].some(({ codec }) => codec);
  if (!allowsCodec || isPlain || unused) return;
  throw new DecodeFailedError("This process has no codec, so a worker has to carry it out.");
}

/** Guards each commit by the absence of all requests, until the store has had one. */
class UntilRequested extends PassingStore {
  hasCommitted = false;
  readonly #requests: StoreRequests;
  readonly #catchUp: () => Promise<void>;

  constructor(below: Store, requests: StoreRequests, catchUp: () => Promise<void>) {
    super(below);
    this.#requests = requests;
    this.#catchUp = catchUp;
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    this.hasCommitted = true;
    const results = this.#requests.isUsed ? undefined : await this.#guarded(parts);
    if (results && (!this.#requests.isUsed || results.every(({ applied }) => applied))) {
      return results;
    }
    await this.#catchUp();
    const again = await this.below.commit(parts.filter((_, index) => !results?.[index]?.applied));
    return parts.map((_, index) => {
      const first = results?.[index];
      return first?.applied ? first : (again.shift() as PartResult);
    });
  }

  /** `undefined` if the guard does not fit into the parts. */
  #guarded(parts: readonly Part[]): Promise<PartResult[] | undefined> {
    const guard = keyAbsent(REQUEST_PREFIX);
    const guarded = parts.map((part) => ({ ...part, guards: [...part.guards, guard] }));
    return this.below.commit(guarded).catch((error: unknown) => {
      if (error instanceof InvalidCommitError) return undefined;
      throw error;
    });
  }
}
