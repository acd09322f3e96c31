/**
 * Sends the store's commits to etcd as transactions. Each part succeeds or fails independently of
 * the others.
 *
 * A commit of several parts is usually tried first in a cheap *flat* form, which works if all
 * guards hold. Otherwise it is sent in the general *nested* form.
 */
import type { Epoch } from "../epochs.ts";
import type { Part } from "../part.ts";
import type { PartResult, Revision } from "../store.ts";
import type { Caller, EtcdCall } from "./caller.ts";
import { flatRequest } from "./flat-request.ts";
import { leasesOf, partResults, txnRequest } from "./kv.ts";
import {
  decodeFlatTxnResponse,
  decodeTxnResponse,
  encodeTxnRequest,
} from "./proto/generated/etcd.ts";

/**
 * After a guard has failed in a flat commit, this many commits of several parts skip the flat form,
 * because more conflicts are likely to follow.
 */
const NESTED_AFTER_REFUSAL = 64;

/**
 * # The two forms of a commit
 *
 * **Nested**: one transaction per part, within one without conditions. etcd checks the guards of
 * each part separately, as `Store.commit` requires. The price is an evaluation and an answer per
 * part, and repeated comparisons of the keys on which all parts depend (the worker's key, the
 * queue's settings).
 *
 * **Flat**: one transaction with the guards of all parts together. If they hold, every part holds
 * by itself, all writes happen at one revision, and the result equals that of the nested form. If
 * not, nothing is changed and the same parts are sent nested; only that answer counts. So a
 * conflict costs a second call with a time limit of its own, and where conflicts are frequent the
 * flat form is skipped for a while.
 *
 * **If an answer is lost**, of either form, the commit ends with `applied: "unknown"` and nothing
 * else is sent here. If a flat copy arrives late, either all its guards hold and it acts like a
 * nested copy, or it does nothing. So it is as harmless as a late nested copy when
 * `resolving-store.ts` sends the same parts again.
 *
 * **A lost lease or a missing permission** makes a commit fail as a whole, in both forms. Servers
 * before 3.5.33 ignore permissions and quota within nested transactions, but check them fully in
 * flat ones. etcd checks permissions before guards, and leases after them: a part that does not
 * hold never fails a commit because of its lease.
 */
export class Committer {
  readonly #caller: Caller;
  readonly #namespace: string;
  /** Commits still to be sent nested before the flat form is tried again. */
  #nestedLeft = 0;

  constructor(caller: Caller, namespace: string) {
    this.#caller = caller;
    this.#namespace = namespace;
  }

  /**
   * Commits parts that have been validated. Nothing is sent once `epoch` has ended, which happens
   * when etcd is found to have lost writes.
   *
   * @throws StoreError
   */
  commit(parts: readonly Part[], epoch: Epoch): Promise<PartResult[]> {
    const flat = this.#triesFlat(parts) ? flatRequest(parts, this.#namespace) : undefined;
    if (flat === undefined) return this.#commitNested(parts, epoch);
    return this.#caller.track(this.#commitFlat(parts, epoch, flat));
  }

  async #commitFlat(
    parts: readonly Part[],
    epoch: Epoch,
    request: Uint8Array,
  ): Promise<PartResult[]> {
    const revision = await this.#caller.call({
      ...callOf(parts, request, this.#namespace),
      epoch,
      decode: flatRevision,
    });
    if (revision === 0) {
      this.#nestedLeft = NESTED_AFTER_REFUSAL;
      return this.#commitNested(parts, epoch, true);
    }
    const result: PartResult = { applied: true, revision, reads: [] };
    return parts.map(() => result);
  }

  /** `continues`: this follows a failed flat try, so it is sent even if the store is closing. */
  #commitNested(parts: readonly Part[], epoch: Epoch, continues = false): Promise<PartResult[]> {
    const namespace = this.#namespace;
    const request = encodeTxnRequest(txnRequest(parts), namespace);
    const decode = (bytes: Uint8Array) => partResults(parts, decodeTxnResponse(bytes, namespace));
    return this.#caller.call({ ...callOf(parts, request, namespace), epoch, decode, continues });
  }

  /** Whether to try the flat form for this commit. Counts down the pause after a conflict. */
  #triesFlat(parts: readonly Part[]): boolean {
    // For a single part both forms are equal, except that the nested one also reads.
    if (parts.length === 1) return false;
    if (this.#nestedLeft === 0) return true;
    this.#nestedLeft -= 1;
    return false;
  }
}

/** The call for a commit. `lease` and `keys` are only used in error messages. */
function callOf(
  parts: readonly Part[],
  request: Uint8Array,
  namespace: string,
): Omit<EtcdCall<unknown>, "decode"> {
  const lease = leasesOf(parts);
  const keys = () =>
    parts.flatMap(({ writes, guards }) => [...writes, ...guards].map(({ key }) => namespace + key));
  return { method: "KV/Txn", request, purpose: "kv", repeatable: false, lease, keys };
}

/** The revision of a flat commit; 0 if its guards did not hold. */
function flatRevision(bytes: Uint8Array): Revision {
  const { header, succeeded } = decodeFlatTxnResponse(bytes);
  return succeeded ? (header?.revision ?? 0) : 0;
}
