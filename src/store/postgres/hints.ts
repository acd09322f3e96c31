/**
 * # Hints in notifications
 *
 * A small commit notifies with `{revision} {signature} {hint}`, and any other with `{revision}`.
 * The hint lists the keys that the commit may have changed, so that watches of other keys need not
 * read the log. Any role can receive and send notifications, so hints depend on a secret that only
 * readers of the table `entries` know:
 *
 * - The **hint** is the padded list, encrypted with AES-CTR. Unlike hashes of prefixes, it can be
 *   tested against any range, and does not show that two commits have a key in common.
 * - The **seal** is the SHA-384 of a key and the hint. The writer gives it only to the server.
 * - The **signature** is the SHA-256 of the seal and the revision, which only the server knows in
 *   time. So a hint cannot be invented, changed, or repeated for another revision.
 *
 * The list marks the deletions that the guards prove, so a watch needs no read for those. If a part
 * was refused, the server signs a `?` after the revision, and these markers do not count.
 *
 * It also has some small values, for which the server appends ` {versions}` (`hinted-entries.ts`).
 *
 * A hint with a wrong signature counts as absent. So an outdated secret costs only reads.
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

/** A larger commit concerns most processes anyway. A notification holds less than 8,000 bytes. */
const LIST_MAX = { keys: 32, bytes: 4_096 };
/** Lists are padded to a multiple of this, to hide the lengths of their keys. */
const PADDED_BYTES = 128;
/** No key contains it. */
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
  /** What the hint lists. */
  readonly keys: readonly HintedKey[];
}

/** What is known of a revision without a read. */
export interface Hint {
  /** The keys that it may have changed. */
  readonly keys: readonly HintedKey[];
  readonly versions: HintedVersions | undefined;
}

/** What a notification claims. Nothing in it is verified. */
export interface Announcement {
  /** Infinite if the notification names none. */
  readonly revision: Revision;
  /** That of the hint. Without a hint, the stamp of a tick (`shared-ticks.ts`), or empty. */
  readonly signature: string;
  /** Empty if there is none. */
  readonly hint: string;
  readonly versions?: string | undefined;
}

/** Parses any payload. */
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

function listOf(keys: readonly HintedKey[]): string {
  let list = "";
  for (const { key, isDeleted, value } of keys) {
    if (list !== "") list += SEPARATOR;
    list += isDeleted ? DELETED + key : key;
    if (value !== undefined) list += SEPARATOR + VALUE + value;
  }
  return list;
}

/** `isWhole`: no part of the commit was refused. */
function keysIn(list: string, isWhole: boolean): HintedKey[] {
  const keys: HintedKey[] = [];
  // The padding begins with the first empty line.
  for (let at = 0; at < list.length && list[at] !== SEPARATOR; ) {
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
  /** Makes the key stream from the counters. A cipher per hint would cost more than the rest. */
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
    const list = listOf(keys);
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

  /** `undefined` unless the signature is right. */
  read({ revision, signature, hint, versions }: Announcement): Hint | undefined {
    const bytes = Buffer.from(hint, "base64");
    if (bytes.length <= IV_BYTES || bytes.length % BLOCK_BYTES !== 0) return undefined;
    const seal = this.#sealOf(hint);
    const signs = (text: string) => isSameSignature(signature, hash("sha256", seal + text));
    const isWhole = signs(`${revision}`);
    if (!isWhole && !signs(`${revision}?`)) return undefined;
    const keys = keysIn(this.#crypt(bytes).toString("latin1", IV_BYTES), isWhole);
    return { keys, versions: versions ? { seal, revision, versions } : undefined };
  }

  /** The signature of a tick's number. It reveals no seal, because no hint has a space. */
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

  /** Cheaper than an HMAC, and as safe here, because SHA-384 allows no length extension. */
  #sealOf(hint: string): string {
    return hash("sha384", this.#sealKey + hint);
  }
}
