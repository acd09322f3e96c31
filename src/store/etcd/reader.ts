/** Sends the etcd driver's reads, and batches concurrent reads of single entries. */
import type { RangeOptions, RangePage } from "../store.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import type { Caller } from "./caller.ts";
import type { EndpointPool } from "./endpoints.ts";
import { rangePage } from "./kv.ts";
import {
  decodeRangeResponse,
  decodeTxnResponse,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
} from "./proto/generated/etcd.ts";
import { kindBehind } from "./status.ts";

/** Most reads in one transaction; 32 of the largest entries fit into one answer. */
const BATCH_READS_MAX = 32;

/** A read that waits for the current batch to be sent. */
interface QueuedRead {
  readonly request: RangeRequest;
  readonly options: RangeOptions;
  readonly answered: PromiseWithResolvers<RangePage>;
}

/**
 * # How reads are sent
 *
 * A message costs the client more than reading a key. So reads of single entries that are requested
 * before the next microtask, such as the specs of tasks taken together, share one read-only
 * transaction. etcd answers it like a single read: linearizably, and without an entry in its log.
 * Pages and reads of the past go alone. So does everything while any server may crash from such
 * transactions (`hazards.ts`).
 *
 * If the transaction is refused, the cause may be one of its reads, such as a key that this user
 * may not see. Then each read is repeated alone and gets its own answer. The same happens if the
 * combined answer is too large for the link. If no server answers, all of them fail.
 */
export class KvReader {
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #namespace: string;
  #waiting: QueuedRead[] = [];

  constructor(pool: EndpointPool, caller: Caller, namespace: string) {
    this.#pool = pool;
    this.#caller = caller;
    this.#namespace = namespace;
  }

  /** Reads the page that `request` asks for. @throws StoreError */
  read(request: RangeRequest, options: RangeOptions): Promise<RangePage> {
    const isSingleEntry = request.rangeEnd === undefined || request.limit === 1;
    if (!isSingleEntry || (request.revision ?? 0) > 0) return this.#readAlone(request, options);
    const answered = Promise.withResolvers<RangePage>();
    const count = this.#waiting.push({ request, options, answered });
    if (count === 1) queueMicrotask(() => this.#flush());
    else if (count === BATCH_READS_MAX) this.#flush();
    return answered.promise;
  }

  /** Sends the collected reads: as one transaction if all servers support that, else one by one. */
  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    const together = this.#pool.usable.every((endpoint) => endpoint.readsTogether);
    if (together && waiting.length > 1) this.#readBatch(waiting);
    else for (const each of waiting) this.#answerAlone(each);
  }

  #readAlone(request: RangeRequest, options: RangeOptions): Promise<RangePage> {
    const namespace = this.#namespace;
    return this.#caller.call({
      method: "KV/Range",
      request: encodeRangeRequest(request, namespace),
      decode: (bytes) => rangePage(decodeRangeResponse(bytes, namespace), options),
      keys: () => [namespace + (request.key ?? "")],
      purpose: "kv",
      reads: true,
      repeatable: true,
    });
  }

  #answerAlone({ request, options, answered }: QueuedRead): void {
    this.#readAlone(request, options).then(answered.resolve, answered.reject);
  }

  async #readBatch(waiting: readonly QueuedRead[]): Promise<void> {
    const namespace = this.#namespace;
    const success = waiting.map(({ request }) => ({ requestRange: request }));
    try {
      const pages = await this.#caller.call({
        method: "KV/Txn",
        request: encodeTxnRequest({ success }, namespace),
        decode: (bytes) => pagesOf(waiting, bytes, namespace),
        purpose: "kv",
        reads: true,
        repeatable: true,
      });
      for (const [index, { answered }] of waiting.entries()) {
        answered.resolve(pages[index] as RangePage);
      }
    } catch (error) {
      const isUnreachable = error instanceof StoreUnavailableError;
      const retriesSingly = !isUnreachable || kindBehind(error) === "answer-too-large";
      for (const each of waiting) {
        if (retriesSingly) this.#answerAlone(each);
        else each.answered.reject(error);
      }
    }
  }
}

/** @throws RangeError when the answer does not fit the request. */
function pagesOf(
  waiting: readonly QueuedRead[],
  bytes: Uint8Array,
  namespace: string,
): RangePage[] {
  const { header, responses } = decodeTxnResponse(bytes, namespace);
  return waiting.map(({ options }, index) => {
    const response = responses[index]?.responseRange;
    if (response === undefined) throw new RangeError("A read got no response.");
    return rangePage({ ...response, header }, options);
  });
}
