/**
 * Checks the `payloadBytesMax` option of `createApp` against the store. A payload is a task's input
 * or result. Each store limits the size of one value and of one commit, and a payload must fit into
 * both with space to spare.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { shownBytes } from "../base/values/byte-size.ts";
import { type BytesMax, PAYLOAD_BYTES_MAX } from "../base/values/payload.ts";
import { type AllLimits, ETCD_LIMITS, LARGE_LIMITS, limitsOf } from "../store/limits.ts";
import { isOpenStore } from "../store/open-store.ts";
import type { Store } from "../store/store.ts";
import type { StoreConfig } from "../store/store-url.ts";

/**
 * The bytes to keep free for the rest of the payload's record (`value`), and for the other writes
 * in its commit, such as log lines (`commit`).
 */
const RESERVED = { value: 150_000, commit: 262_144 };
/** With a codec, a payload may use only this share of the space, because base64 adds a third. */
const ENCODED_SHARE = 700 / 1_024;

/**
 * Returns the requested limit, `bytes`, with the highest one that the store allows, `ceiling`.
 * `encodes` says whether the app has a codec that encodes payloads.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if `bytes` is above the ceiling.
 */
export function payloadLimitOf(
  bytes: number,
  store: string | StoreConfig | Store,
  encodes: boolean,
): BytesMax {
  const { valueBytesMax, commitBytesMax } = limitsAt(store);
  const bytesMax = Math.min(valueBytesMax - RESERVED.value, commitBytesMax - RESERVED.commit);
  const kib = Math.floor((encodes ? bytesMax * ENCODED_SHARE : bytesMax) / 1_024);
  const ceiling = Math.min(PAYLOAD_BYTES_MAX, kib * 1_024);
  if (bytes <= ceiling) return { bytes, ceiling };
  const where = isEtcd(isOpenStore(store) ? store.url : store) ? "etcd" : "this store";
  throw new InvalidOptionsError(
    `payloadBytesMax must be at most ${shownBytes(ceiling)} ${encodes ? "with a codec " : ""}on ` +
      `${where}, where a commit can have ${commitBytesMax} bytes and a value ${valueBytesMax}; ` +
      `got ${bytes} bytes. Set it to "${kib}KiB", or use PostgreSQL or the embedded store, which ` +
      "allow 8 MiB.",
  );
}

/**
 * The store's size limits. They are derived from the URL without opening the store, because a
 * task's input may have to be checked before that.
 */
function limitsAt(store: string | StoreConfig | Store): AllLimits {
  if (isOpenStore(store)) return limitsOf(store);
  return isEtcd(store) ? ETCD_LIMITS : LARGE_LIMITS;
}

function isEtcd(url: string | StoreConfig | undefined): boolean {
  return typeof url === "string" && /^\s*etcds?:/i.test(url);
}
