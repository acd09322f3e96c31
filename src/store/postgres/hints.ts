/**
 * # Hints in notifications
 *
 * The notification of a small commit is `{revision} {signature} {hint}`; any other is `{revision}`.
 * The hint lists the keys that the commit may have changed. Any role can receive and send
 * notifications, so hints depend on a secret that only readers of the table `entries` know:
 *
 * - The **hint** is the padded list, encrypted with AES-CTR. Unlike hashes of prefixes, it can be
 *   tested against any range, and does not show that two commits have a key in common.
 * - The **seal** is an HMAC of the hint. The writer gives it to the server, which never shows it.
 * - The **signature** is the SHA-256 of the seal and the revision, which only the server knows in
 *   time. So a hint cannot be invented, changed, or repeated for another revision.
 *
 * A hint with a wrong signature counts as absent. So an outdated secret costs only reads.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createSecretKey,
  type KeyObject,
  timingSafeEqual,
} from "node:crypto";
import { secureBytes } from "../../base/values/random.ts";
import type { Part } from "../part.ts";
import type { Revision } from "../store.ts";

/** A larger commit concerns most processes anyway. A notification holds less than 8,000 bytes. */
const LIST_MAX = { keys: 32, bytes: 4_096 };
/** Lists are padded to a multiple of this, to hide the lengths of their keys. */
const PADDED_BYTES = 128;
/** No key contains it. */
const SEPARATOR = "\n";
const CIPHER = "aes-256-ctr";
const IV_BYTES = 16;

/** What a writer sends with its commit. */
export interface SealedHint {
  readonly hint: string;
  readonly seal: Buffer;
}

/** What a notification claims. Nothing in it is verified. */
export interface Announcement {
  /** Infinite if the notification names none. */
  readonly revision: Revision;
  readonly signature: string;
  /** Empty if there is none. */
  readonly hint: string;
}

/** Parses any payload. */
export function announcementIn(payload: string): Announcement {
  const [number = "", signature = "", hint = ""] = payload.split(" ", 3);
  const revision = /^\d+$/.test(number) ? Number(number) : Number.POSITIVE_INFINITY;
  return { revision, signature, hint };
}

/** The keys that `parts` write; `undefined` if they are too many or too long for a hint. */
export function hintedKeys(parts: readonly Part[]): string[] | undefined {
  const keys: string[] = [];
  let bytes = 0;
  for (const { writes } of parts) {
    for (const { key } of writes) {
      keys.push(key);
      bytes += key.length + SEPARATOR.length;
      if (keys.length > LIST_MAX.keys || bytes > LIST_MAX.bytes) return undefined;
    }
  }
  return keys;
}

/** Writes and reads the hints of one secret. */
export class HintCipher {
  readonly #listKey: KeyObject;
  readonly #sealKey: KeyObject;

  constructor(secret: string) {
    const keyFor = (use: string) =>
      createSecretKey(createHmac("sha256", secret).update(use).digest());
    this.#listKey = keyFor("list");
    this.#sealKey = keyFor("seal");
  }

  /** The hint for a commit, unless it is large or writes nothing. */
  write(parts: readonly Part[]): SealedHint | undefined {
    const list = hintedKeys(parts)?.join(SEPARATOR);
    if (!list) return undefined;
    const padded = list.padEnd(Math.ceil(list.length / PADDED_BYTES) * PADDED_BYTES, SEPARATOR);
    const iv = secureBytes(IV_BYTES);
    const encrypted = createCipheriv(CIPHER, this.#listKey, iv).update(padded);
    const hint = Buffer.concat([iv, encrypted]).toString("base64");
    return { hint, seal: this.#sealOf(hint) };
  }

  /** The keys that the revision may have changed; `undefined` unless the signature is right. */
  read({ revision, signature, hint }: Announcement): string[] | undefined {
    const bytes = Buffer.from(hint, "base64");
    if (bytes.length <= IV_BYTES) return undefined;
    const given = Buffer.from(signature, "hex");
    const right = createHash("sha256").update(this.#sealOf(hint)).update(`${revision}`).digest();
    if (given.length !== right.length || !timingSafeEqual(given, right)) return undefined;
    const decipher = createDecipheriv(CIPHER, this.#listKey, bytes.subarray(0, IV_BYTES));
    const padded = decipher.update(bytes.subarray(IV_BYTES)).toString();
    return padded.match(/[^\n]+/g) ?? [];
  }

  #sealOf(hint: string): Buffer {
    return createHmac("sha256", this.#sealKey).update(hint).digest();
  }
}
