/** How far `payloadBytesMax` can be raised on a store. */
import { InvalidOptionsError } from "../base/errors.ts";
import { shownBytes } from "../base/values/byte-size.ts";
import { type BytesMax, PAYLOAD_BYTES_MAX } from "../base/values/payload.ts";
import { type AllLimits, ETCD_LIMITS, LARGE_LIMITS, limitsOf } from "../store/limits.ts";
import { isOpenStore } from "../store/open-store.ts";
import type { Store } from "../store/store.ts";
import type { StoreConfig } from "../store/store-url.ts";

/** Space for the rest of a payload's record, and of its commit, such as a log and a report. */
const RESERVED = { value: 150_000, commit: 262_144 };
/** The share of that space that is left with a codec, because base64 adds a third. */
const ENCODED_SHARE = 700 / 1_024;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if such a payload may not fit the store. */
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

/** Known without opening the store, because a task may be called before that. */
function limitsAt(store: string | StoreConfig | Store): AllLimits {
  if (isOpenStore(store)) return limitsOf(store);
  return isEtcd(store) ? ETCD_LIMITS : LARGE_LIMITS;
}

function isEtcd(url: string | StoreConfig | undefined): boolean {
  return typeof url === "string" && /^\s*etcds?:/i.test(url);
}
