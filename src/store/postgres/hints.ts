/**
 * # Hints: telling watches which keys a commit has changed
 *
 * A commit that changes something sends a PostgreSQL notification with its revision. With only
 * that, every process with a watch would have to read the log. So a small commit adds a *hint*, the
 * list of keys that it may have changed, and watches of other keys skip the read. The payload is
 * then `{revision} {signature} {hint}`.
 *
 * Any role can receive and send notifications. So hints are encrypted and signed with a secret that
 * only readers of the table `entries` know:
 *
 * 1. The writer pads the list and encrypts it with AES-CTR, which gives the **hint**. (Unlike
 *    hashes of prefixes, a list can be tested against any range, and the ciphertext does not show
 *    that two commits have a key in common.)
 * 2. It computes the **seal**, the SHA-384 of a secret key and the hint, and sends both to the
 *    server with its commit.
 * 3. The server assigns the revision, and computes the **signature**, the SHA-256 of the seal and
 *    the revision. So a hint cannot be invented, changed, or replayed for another revision.
 * 4. A listener computes the seal again, checks the signature, and decrypts the list. A hint with a
 *    wrong signature counts as absent, so an outdated secret only costs reads.
 *
 * The list marks a key as deleted if a guard proves that it existed, so a watch needs no read for
 * that. If a part was refused, the server signs `{revision}?`, and listeners ignore these markers.
 *
 * The list also has some small values. For those, the server appends ` {versions}` to the payload:
 * the revision numbers that make a value a whole entry (`hinted-entries.ts`).
 */
import { createCipheriv, createHmac, hash } from "node:crypto";
import { fillSecurely } from "../../base/values/random.ts";
import type { Part } from "../part.ts";
import type { Revision } from "../store.ts";
import {
  awaitedValue,
  type HintedKey,
  type HintedVersions,
  isSameSignature,
} from "./hinted-entries.ts";

/** A larger commit concerns most processes anyway, and a notification holds under 8,000 bytes. */
const LIST_MAX = { keys: 32, bytes: 4_096 };
/** Lists are padded to a multiple of this, to hide the lengths of their keys. */
const PADDED_BYTES = 128;
/** Separates the lines of the list. No key contains this character. */
const SEPARATOR = "\n";
/** Precedes a key that was deleted. No key contains it either. */
const DELETED = "\t";
/** Precedes the value of the key in the line above. */
const VALUE = "\x01";
/** An IV is a random nonce and the number of a block. */
const IV_BYTES = 16;
const NONCE_BYTES = 14;
const BLOCK_BYTES = 16;
const TICK_SIGNATURE_LENGTH = 32;

/** What a writer sends with its commit. */
export interface SealedHint {
  readonly hint: string;
  readonly seal: string;
  readonly hasValues: boolean;
  readonly keys: readonly HintedKey[];
}

/** A verified hint: what is known of a revision without reading the log. */
export interface Hint {
  /** The keys that it may have changed. */
  readonly keys: readonly HintedKey[];
  readonly versions: HintedVersions | undefined;
}

/** What a notification claims. Nothing in it is verified. */
export interface Announcement {
  /** Infinity if the payload does not begin with a number. */
  readonly revision: Revision;
  /** The hint's signature. Without a hint, it is empty or a stamp (`shared-ticks.ts`). */
  readonly signature: string;
  /** Empty if there is none. */
  readonly hint: string;
  readonly versions?: string | undefined;
}

/** Splits the payload of a notification into its fields. Never throws, whatever the payload. */
export function announcementIn(payload: string): Announcement {
  const [number = "", signature = "", hint = "", versions] = payload.split(" ", 4);
  const revision = /^\d+$/.test(number) ? Number(number) : Number.POSITIVE_INFINITY;
  return { revision, signature, hint, versions };
}

/** The keys that `parts` write; `undefined` if they are too many or too long for a hint. */
export function hintedKeys(parts: readonly Part[]): HintedKey[] | undefined {
  let count = 0;
  let bytes = 0;
  for (const { writes } of parts) {
    count += writes.length;
    for (const { key } of writes) bytes += key.length + SEPARATOR.length;
    if (count > LIST_MAX.keys || bytes > LIST_MAX.bytes) return undefined;
  }
  const keys: HintedKey[] = [];
  for (const { guards, writes } of parts) {
    for (const write of writes) {
      const { op, key } = write;
      const isDeleted =
        op === "delete" && guards.some((it) => it.key === key && it.is !== "absent");
      const value = awaitedValue(write);
      if (value !== undefined) bytes += VALUE.length + value.length + SEPARATOR.length;
      keys.push({ key, isDeleted, value: bytes <= LIST_MAX.bytes ? value : undefined });
    }
  }
  return keys;
}

function formatList(keys: readonly HintedKey[]): string {
  let list = "";
  for (const { key, isDeleted, value } of keys) {
    if (list !== "") list += SEPARATOR;
    list += isDeleted ? DELETED + key : key;
    if (value !== undefined) list += SEPARATOR + VALUE + value;
  }
  return list;
}

/** Parses a decrypted list. `isWhole`: no part of the commit was refused. */
function parseList(list: string, isWhole: boolean): HintedKey[] {
  const keys: HintedKey[] = [];
  // The padding begins with the first empty line.
  for (let at = 0; at < list.length && list[at] !== SEPARATOR;) {
    const found = list.indexOf(SEPARATOR, at);
    const end = found === -1 ? list.length : found;
    const last = keys.at(-1);
    if (last && list[at] === VALUE) last.value = list.slice(at + 1, end);
    else if (list[at] === DELETED) {
      keys.push({ key: list.slice(at + 1, end), isDeleted: isWhole, value: undefined });
    } else keys.push({ key: list.slice(at, end), isDeleted: false, value: undefined });
    at = end + 1;
  }
  return keys;
}

/** Writes and reads the hints of one secret. */
export class HintCipher {
  /**
   * AES in ECB mode, with which `#crypt` implements CTR mode. Creating a CTR cipher for each hint
   * would cost more than all other work on the hint.
   */
  readonly #blocks: ReturnType<typeof createCipheriv>;
  readonly #sealKey: string;

  constructor(secret: string) {
    const keyFor = (use: string) => createHmac("sha256", secret).update(use).digest();
    this.#blocks = createCipheriv("aes-256-ecb", keyFor("list"), null).setAutoPadding(false);
    this.#sealKey = keyFor("seal").toString("hex");
  }

  /** The hint for a commit, unless it is large or writes nothing. */
  write(parts: readonly Part[]): SealedHint | undefined {
    const keys = hintedKeys(parts);
    if (!keys?.length) return undefined;
    const list = formatList(keys);
    const padded = Math.ceil(list.length / PADDED_BYTES) * PADDED_BYTES;
    const bytes = Buffer.allocUnsafe(IV_BYTES + padded);
    fillSecurely(bytes, NONCE_BYTES);
    for (let at = NONCE_BYTES; at < IV_BYTES; at += 1) bytes[at] = 0;
    const end = IV_BYTES + bytes.write(list, IV_BYTES, "latin1");
    for (let at = end; at < bytes.length; at += 1) bytes[at] = SEPARATOR.charCodeAt(0);
    const hint = this.#crypt(bytes).toString("base64");
    const hasValues = keys.some(({ value }) => value !== undefined);
    return { hint, seal: this.#sealOf(hint), hasValues, keys };
  }

  /** Verifies and decrypts the hint of a notification; `undefined` if its signature is wrong. */
  read({ revision, signature, hint, versions }: Announcement): Hint | undefined {
    const bytes = Buffer.from(hint, "base64");
    if (bytes.length <= IV_BYTES || bytes.length % BLOCK_BYTES !== 0) return undefined;
    const seal = this.#sealOf(hint);
    const signs = (text: string) => isSameSignature(signature, hash("sha256", seal + text));
    const isWhole = signs(`${revision}`);
    if (!isWhole && !signs(`${revision}?`)) return undefined;
    const keys = parseList(this.#crypt(bytes).toString("latin1", IV_BYTES), isWhole);
    return { keys, versions: versions ? { seal, revision, versions } : undefined };
  }

  /**
   * Signs the number of a periodic poll (`shared-ticks.ts`). The result is never the seal of a real
   * hint, because the signed text has a space, which base64 does not.
   */
  signTick(number: number): string {
    return this.#sealOf(`tick ${number}`).slice(0, TICK_SIGNATURE_LENGTH);
  }

  /** Encrypts or decrypts, in place, the whole blocks that follow the IV. */
  #crypt(bytes: Buffer): Buffer {
    const counters = Buffer.allocUnsafe(bytes.length - IV_BYTES);
    for (let at = 0, block = 0; at < counters.length; at += BLOCK_BYTES, block += 1) {
      for (let byte = 0; byte < NONCE_BYTES; byte += 1) counters[at + byte] = bytes[byte] as number;
      counters[at + NONCE_BYTES] = block >> 8;
      counters[at + NONCE_BYTES + 1] = block;
    }
    const stream = this.#blocks.update(counters);
    for (let at = 0; at < stream.length; at += 1) {
      bytes[IV_BYTES + at] = (bytes[IV_BYTES + at] as number) ^ (stream[at] as number);
    }
    return bytes;
  }

  /** A keyed hash: cheaper than an HMAC, and as safe, because SHA-384 has no length extension. */
  #sealOf(hint: string): string {
    return hash("sha384", this.#sealKey + hint);
  }
}
