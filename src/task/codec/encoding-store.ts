/**
 * A store wrapper that encodes the user data in everything that is written through it, with the
 * app's codec, so that no writer can forget to. For each *part* of a commit (a conditional
 * transaction: guards and writes), it parses the records into a *draft*, encodes their fields, and
 * sends the result to the wrapped store, `this.below`. *Deposits*, the writes made in the user's
 * own database transaction, are encoded too.
 *
 * After a lost answer, the wrapped store compares the stored bytes with the part's to see whether
 * it was applied. So each part is encoded only once, however often it is committed.
 *
 * A codec may be slow. A commit that guards or writes a key of an earlier commit waits for that
 * commit. All others may overtake it, so one tenant's slow encryption key holds up no other tenant.
 * If the codec fails, nothing is written, and the error is that of an outage.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { NEXT_STAGE } from "../../base/async/next-stage.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Deposit, NewValue, StoreInbox } from "../../store/inbox.ts";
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
  readonly #encodedParts = new WeakMap<Part, Part>();
  /** The plain specs of deposits, by their encoded bytes. */
  readonly #deposited = new WeakMap<Uint8Array, Uint8Array>();
  /** By key, the last commit that writes it and has not been sent yet. */
  readonly #unsent = new Map<string, Promise<unknown>>();
  /** The number of commits that are between their first and their last stage. */
  #staged = 0;

  constructor(below: Store, coder: Coder, options: EncodingOptions) {
    super(below);
    this.#coder = coder;
    this.#options = options;
  }

  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    return {
      requests: inbox.requests,
      read: (tx, keys) => inbox.read(tx, keys),
      put: async (tx, deposits) =>
        inbox.put(tx, await mapConcurrent(deposits, (each) => this.#encodeDeposit(each))),
      pending: (key, tx) => {
        const found = inbox.pending(key, tx);
        const value = found && this.#deposited.get(found.value);
        return value ? { value, isOpen: () => found.isOpen(), ended: found.ended } : found;
      },
    };
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const isIdle = this.#staged === 0 && this.#unsent.size === 0;
    return isIdle && !parts.some(mayNeedEncoding) ? this.below.commit(parts) : this.#commit(parts);
  }

  /**
   * Parses, encodes and serializes in stages. `NEXT_STAGE` waits one microtask, so that concurrent
   * commits run each stage together, which saves CPU time. A commit without user data passes the
   * stages too, so that it overtakes no other.
   */
  async #commit(parts: readonly Part[]): Promise<PartResult[]> {
    let drafts: DraftedPart[];
    let encoding: Pending;
    let encoded: Part[] | undefined;
    this.#staged += 1;
    try {
      await NEXT_STAGE;
      drafts = parts.map((part) => this.#drafted(part));
      await NEXT_STAGE;
      encoding = this.#withRetry(() => allOf(drafts.map(({ draft }) => this.#encode(draft))));
      await NEXT_STAGE;
      if (!encoding) encoded = drafts.map((each) => this.#encoded(each) as Part);
      await NEXT_STAGE;
    } finally {
      this.#staged -= 1;
    }
    const earlier = this.#unsent.size === 0 ? [] : this.#unsentBefore(parts);
    if (encoded && earlier.length === 0) return this.below.commit(encoded);

    // The codec is still working, or an earlier commit of these keys is unsent: wait for both.
    const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    const settled = Promise.allSettled([encoding, ...earlier]);
    for (const key of keys) this.#unsent.set(key, settled);
    const [own] = await settled;
    for (const key of keys) if (this.#unsent.get(key) === settled) this.#unsent.delete(key);
    if (own.status === "rejected") return this.#refuseOrThrow(drafts, own.reason);
    return this.below.commit(drafts.map((each) => this.#encoded(each) as Part));
  }

  /**
   * Encoding has failed. If the store would refuse the unencoded parts anyway, returns that refusal
   * instead of throwing, so that an attempt which has lost its task can end.
   */
  async #refuseOrThrow(drafts: readonly DraftedPart[], failure: unknown): Promise<PartResult[]> {
    const encoded = drafts.map((each) => this.#encoded(each));
    const refused: PartResult[] = [];
    const plain = drafts.filter((_, index) => !encoded[index]);
    for (const { part } of plain) {
      const fence = part.guards.find(({ is, key }) => is === "unchanged" && parseTaskKey(key));
      const task = fence && parseTaskKey(fence.key);
      if (task) this.#options.failed?.(task.id);
    }
    for (const { part } of plain) {
      const refusal = await refusalOf(this.below, part).catch(() => undefined);
      if (!refusal) throw failure;
      refused.push(refusal);
    }
    const others = encoded.filter((part) => part !== undefined);
    const sent = others.length > 0 ? [...(await this.below.commit(others))] : [];
    return encoded.map((part) => (part ? sent : refused).shift() as PartResult);
  }

  #unsentBefore(parts: readonly Part[]): Promise<unknown>[] {
    const named = parts.flatMap(({ guards, writes }) => [...guards, ...writes]);
    return named.flatMap(({ key }) => this.#unsent.get(key) ?? []);
  }

  #drafted(part: Part): DraftedPart {
    return { part, draft: this.#encodedParts.has(part) ? undefined : new DraftWrites(part.writes) };
  }

  #encode(draft: DraftWrites<Write | NewValue> | undefined): Pending {
    return draft?.encode(this.#coder, this.#contextOf);
  }

  /** The encoded part, once there is one. An earlier commit may have sent its own meanwhile. */
  #encoded({ part, draft }: DraftedPart): Part | undefined {
    const earlier = this.#encodedParts.get(part);
    if (earlier || !draft?.isEncoded) return earlier;
    const writes = draft.serialize();
    const encoded = writes === part.writes ? part : { ...part, writes };
    this.#encodedParts.set(part, encoded);
    return encoded;
  }

  async #encodeDeposit(deposit: Deposit): Promise<Deposit> {
    const draft = new DraftWrites([deposit, ...deposit.others]);
    await this.#withRetry(() => this.#encode(draft));
    const [spec, ...others] = draft.serialize();
    const { value } = spec as NewValue;
    this.#deposited.set(value, deposit.value);
    return { ...deposit, value, others };
  }

  readonly #contextOf: ContextLookup = (id) =>
    this.#options.known?.(id) ??
    this.below.get(taskKey(id, "spec")).then((entry) => contextOf(fieldsIn(entry?.value)));

  #withRetry(encode: () => Pending): Pending {
    const first = encode();
    const { retry } = this.#options;
    if (!first || !retry) return first;
    const { clock } = retry.runtime;
    const until = clock.monotonic() + retry.ms;
    const tries = [first];
    const passes = (error: unknown) => isUnavailable(error) && clock.monotonic() < until;
    return untilAnswered(async () => tries.pop() ?? encode(), retry.runtime, NEVER, passes);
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
