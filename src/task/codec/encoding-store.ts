/**
 * A store wrapper that encodes the user data in everything that is written through it, with the
 * app's codec, so that no writer can forget to. It parses the records of each part into a draft,
 * encodes their fields, and sends the result to the wrapped store, `this.below`. Deposits, the
 * writes made in the user's own database transaction, are encoded too.
 *
 * - Each part is encoded only once, however often it is committed. After a lost answer, the wrapped
 *   store compares the stored bytes with the part's to see whether it was applied.
 * - With a synchronous codec, commits keep their order, because all pass the same stages.
 * - With an asynchronous one, a commit waits only for earlier commits that write one of its keys.
 *   So one tenant's slow encryption key holds up no other tenant.
 * - If the codec fails, nothing is written, and the error is that of an outage.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { NEXT_STAGE } from "../../base/async/next-stage.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { type Deposit, inboxOver, type NewValue, type StoreInbox } from "../../store/inbox.ts";
import type { Part, Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { keyRange } from "../../store/range.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { isUnavailable } from "../../store/store-errors.ts";
import type { EncodedStore } from "../../store/views.ts";
import { parseTaskKey, taskKey } from "../keys/keyspace.ts";
import type { CodecContext } from "./codec.ts";
import { allOf, type Coder, type Pending } from "./coder.ts";
import { type ContextLookup, DraftWrites } from "./draft-writes.ts";
import { contextOf, mayHaveUserData } from "./user-fields.ts";

/** Options of {@link encodingStore}. */
export interface EncodingOptions {
  /** The name and tags of a task that the writer holds. Those of other tasks are read. */
  readonly known?: (id: string) => CodecContext | undefined;
  /** Called with the id of the task whose write could not be encoded. */
  readonly failed?: (id: string) => void;
  /** For callers that do not repeat a write: how long to wait for a failing codec. */
  readonly retry?: { readonly ms: number; readonly runtime: Runtime };
}

/** A part of a commit. It has no draft if an earlier commit has encoded it. */
interface DraftedPart {
  readonly part: Part;
  readonly draft: DraftWrites<Write> | undefined;
}

const NEVER = new AbortController().signal;

/** A view of a store that encodes what it writes; the store itself if nothing is encoded. */
export function encodingStore(
  store: EncodedStore,
  coder: Coder,
  options: EncodingOptions = {},
): EncodedStore {
  return coder.encodes ? new EncodingStore(store, coder, options) : store;
}

class EncodingStore extends PassingStore {
  readonly #coder: Coder;
  readonly #options: EncodingOptions;
  readonly #encodedByPlainPart = new WeakMap<Part, Part>();
  /** The plain specs of deposits, by their encoded bytes. */
  readonly #plainSpecOf = new WeakMap<Uint8Array, Uint8Array>();
  /** By key, the last commit that writes it and has not been sent yet. */
  readonly #waitingCommitByKey = new Map<string, Promise<unknown>>();
  /** The number of commits that are between their first and their last stage. */
  #commitsInStages = 0;

  constructor(below: Store, coder: Coder, options: EncodingOptions) {
    super(below);
    this.#coder = coder;
    this.#options = options;
  }

  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    return inboxOver(inbox, {
      put: async (tx, deposits) =>
        inbox.put(tx, await mapConcurrent(deposits, (each) => this.#encodeDeposit(each))),
      pending: (key, tx) => {
        const found = inbox.pending(key, tx);
        const value = found && this.#plainSpecOf.get(found.value);
        return value ? { value, isOpen: () => found.isOpen(), ended: found.ended } : found;
      },
    });
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const isIdle = this.#commitsInStages === 0 && this.#waitingCommitByKey.size === 0;
    return isIdle && !parts.some(mayNeedEncoding) ? this.below.commit(parts) : this.#commit(parts);
  }

  /**
   * Parses, encodes and serializes in three stages. `NEXT_STAGE` waits one microtask, so that
   * concurrent commits run each stage together, which saves CPU time. Every commit must wait
   * equally often, even one without user data, or it would overtake others.
   */
  async #commit(parts: readonly Part[]): Promise<PartResult[]> {
    let drafts: DraftedPart[];
    // A promise only if the codec has not finished at once.
    let codecWork: Pending;
    let sendable: Part[] | undefined;
    this.#commitsInStages += 1;
    try {
      await NEXT_STAGE;
      drafts = parts.map((part) => this.#draftOf(part));
      await NEXT_STAGE;
      codecWork = this.#withRetry(() => allOf(drafts.map(({ draft }) => this.#applyCodec(draft))));
      await NEXT_STAGE;
      if (!codecWork) sendable = drafts.map((each) => this.#serialize(each) as Part);
      await NEXT_STAGE;
    } finally {
      this.#commitsInStages -= 1;
    }
    const waiting = this.#waitingCommitByKey;
    const earlierCommits = waiting.size === 0 ? [] : this.#commitsToWaitFor(parts);
    if (sendable && earlierCommits.length === 0) return this.below.commit(sendable);

    // Wait for the codec and the earlier commits. Meanwhile, later commits of these keys wait too.
    const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    const ownTurn = Promise.allSettled([codecWork, ...earlierCommits]);
    for (const key of keys) waiting.set(key, ownTurn);
    const [codecResult] = await ownTurn;
    for (const key of keys) if (waiting.get(key) === ownTurn) waiting.delete(key);
    if (codecResult.status === "rejected") return this.#refuseOrThrow(drafts, codecResult.reason);
    return this.below.commit(drafts.map((each) => this.#serialize(each) as Part));
  }

  /**
   * Encoding has failed for some parts. If the store would refuse those anyway, this returns that
   * refusal instead of throwing, so that an attempt which has lost its task can end.
   */
  async #refuseOrThrow(drafts: readonly DraftedPart[], failure: unknown): Promise<PartResult[]> {
    const serialized = drafts.map((each) => this.#serialize(each));
    const unencoded = drafts.filter((_, index) => !serialized[index]);
    for (const { part } of unencoded) {
      const fence = part.guards.find(({ is, key }) => is === "unchanged" && parseTaskKey(key));
      const task = fence && parseTaskKey(fence.key);
      if (task) this.#options.failed?.(task.id);
    }
    const refusals: PartResult[] = [];
    for (const { part } of unencoded) {
      const refusal = await refusalOf(this.below, part).catch(() => undefined);
      if (!refusal) throw failure;
      refusals.push(refusal);
    }
    const sendable = serialized.filter((part) => part !== undefined);
    const results = sendable.length > 0 ? [...(await this.below.commit(sendable))] : [];
    // Merge the two lists back into the order of the parts.
    return serialized.map((part) => (part ? results.shift() : refusals.shift()) as PartResult);
  }

  #commitsToWaitFor(parts: readonly Part[]): Promise<unknown>[] {
    const named = parts.flatMap(({ guards, writes }) => [...guards, ...writes]);
    return named.flatMap(({ key }) => this.#waitingCommitByKey.get(key) ?? []);
  }

  #draftOf(part: Part): DraftedPart {
    const isEncoded = this.#encodedByPlainPart.has(part);
    return { part, draft: isEncoded ? undefined : new DraftWrites(part.writes) };
  }

  #applyCodec(draft: DraftWrites<Write | NewValue> | undefined): Pending {
    return draft?.encode(this.#coder, this.#contextOf);
  }

  /** The encoded part; `undefined` if the codec has not finished. The first version is reused. */
  #serialize({ part, draft }: DraftedPart): Part | undefined {
    const earlier = this.#encodedByPlainPart.get(part);
    if (earlier || !draft?.isEncoded) return earlier;
    const writes = draft.serialize();
    const encoded = writes === part.writes ? part : { ...part, writes };
    this.#encodedByPlainPart.set(part, encoded);
    return encoded;
  }

  async #encodeDeposit(deposit: Deposit): Promise<Deposit> {
    const draft = new DraftWrites([deposit, ...deposit.others]);
    await this.#withRetry(() => this.#applyCodec(draft));
    const [spec, ...others] = draft.serialize();
    const { value } = spec as NewValue;
    this.#plainSpecOf.set(value, deposit.value);
    return { ...deposit, value, others };
  }

  readonly #contextOf: ContextLookup = (id) =>
    this.#options.known?.(id) ??
    this.below.get(taskKey(id, "spec")).then((entry) => contextOf(fieldsIn(entry?.value)));

  #withRetry(encode: () => Pending): Pending {
    let firstTry = encode();
    const { retry } = this.#options;
    if (!firstTry || !retry) return firstTry;
    const { clock } = retry.runtime;
    const until = clock.monotonic() + retry.ms;
    const mayRetry = (error: unknown) => isUnavailable(error) && clock.monotonic() < until;
    const nextTry = async () => {
      const work = firstTry ?? encode();
      firstTry = undefined;
      return work;
    };
    return untilAnswered(nextTry, retry.runtime, NEVER, mayRetry);
  }
}

function mayNeedEncoding({ writes }: Part): boolean {
  return writes.some((write) => write.op === "put" && mayHaveUserData(write.key, write.value));
}

/** What the store would answer, if a key has changed that the part needs unchanged. */
async function refusalOf(store: Store, part: Part): Promise<PartResult | undefined> {
  for (const guard of part.guards) {
    if (guard.is !== "unchanged") continue;
    const { entries, revision } = await store.range(keyRange(guard.key), { limit: 1 });
    if (revision < guard.modRevision || entries[0]?.modRevision === guard.modRevision) continue;
    const reads = (part.otherwise ?? []).map((key) => store.get(key));
    return { applied: false, revision, reads: await Promise.all(reads) };
  }
  return undefined;
}
