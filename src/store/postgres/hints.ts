/**
 * # Hints in notifications
 *
 * A small commit notifies with `{revision} {signature} {hint}`, and any other with `{revision}`.
 * The hint lists the keys that the commit may have changed. Any role can receive and send
 * notifications, so hints depend on a secret that only readers of the table `entries` know:
 *
 * - The **hint** is the padded list, encrypted with AES-CTR. Unlike hashes of prefixes, it can be
 *   tested against any range, and does not show that two commits have a key in common.
 * - The **seal** is the SHA-384 of a key and the hint. The writer gives it only to the server.
 * - The **signature** is the SHA-256 of the seal and the revision, which only the server knows in
 *   time. So a hint cannot be invented, changed, or repeated for another revision.
 *
 * The list marks the deletions that the guards prove, so a watch needs no read for those. If a part
 * was refused, the server signs a `?` after the revision, and the marks do not count.
 *
 * It also has some small values, for which the server appends ` {versions}` (`hinted-entries.ts`).
 *
 * A hint with a wrong signature counts as absent. So an outdated secret costs only reads.
 */
import { createCipheriv, createHmac, hash, timingSafeEqual } from "node:crypto";
import { secureBytes } from "../../base/values/random.ts";
import type { Part } from "../part.ts";
import type { Revision } from "../store.ts";
import { addEntries, awaitedValue, type HintedKey } from "./hinted-entries.ts";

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
  const keys: HintedKey[] = [];
  let bytes = 0;
  for (const { guards, writes } of parts) {
    for (const { op, key } of writes) {
      const isDeleted =
        op === "delete" && guards.some((it) => it.key === key && it.is !== "absent");
      keys.push({ key, isDeleted });
      bytes += key.length + SEPARATOR.length;
      if (keys.length > LIST_MAX.keys || bytes > LIST_MAX.bytes) return undefined;
    }
  }
  for (const [index, write] of parts.flatMap(({ writes }) => writes).entries()) {
    const value = awaitedValue(write);
    if (!value) continue;
    bytes += VALUE.length + value.length + SEPARATOR.length;
    if (bytes <= LIST_MAX.bytes) (keys[index] as HintedKey).value = value;
  }
  return keys;
}

function linesOf({ key, isDeleted, value }: HintedKey): string {
  if (value) return key + SEPARATOR + VALUE + value.toString("latin1");
  return isDeleted ? DELETED + key : key;
}

/** `isWhole`: no part of the commit was refused. */
function keysIn(list: string, isWhole: boolean): HintedKey[] {
  const keys: HintedKey[] = [];
  for (const line of list.match(/[^\n]+/g) ?? []) {
    const last = keys.at(-1);
    if (last && line.startsWith(VALUE)) last.value = Buffer.from(line.slice(1), "latin1");
    else if (line.startsWith(DELETED)) keys.push({ key: line.slice(1), isDeleted: isWhole });
    else keys.push({ key: line, isDeleted: false });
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
    const keys = hintedKeys(parts) ?? [];
    const list = keys.map(linesOf).join(SEPARATOR);
    if (!list) return undefined;
    const padded = list.padEnd(Math.ceil(list.length / PADDED_BYTES) * PADDED_BYTES, SEPARATOR);
    const iv = secureBytes(IV_BYTES).fill(0, NONCE_BYTES);
    const hint = this.#crypt(Buffer.concat([iv, Buffer.from(padded, "latin1")])).toString("base64");
    return { hint, seal: this.#sealOf(hint), hasValues: keys.some(({ value }) => value) };
  }

  /** The keys that the revision may have changed; `undefined` unless the signature is right. */
  read({ revision, signature, hint, versions }: Announcement): HintedKey[] | undefined {
    const bytes = Buffer.from(hint, "base64");
    if (bytes.length <= IV_BYTES || bytes.length % BLOCK_BYTES !== 0) return undefined;
    const given = Buffer.from(signature, "hex");
    const seal = this.#sealOf(hint);
    const signs = (text: string) => {
      const right = hash("sha256", seal + text, "buffer");
      return given.length === right.length && timingSafeEqual(given, right);
    };
    const isWhole = signs(`${revision}`);
    if (!isWhole && !signs(`${revision}?`)) return undefined;
    const keys = keysIn(this.#crypt(bytes).toString("latin1", IV_BYTES), isWhole);
    if (versions) addEntries(keys, { seal, revision, versions });
    return keys;
  }

  /** The signature of a tick's number. It reveals no seal, because no hint has a space. */
  signTick(number: number): string {
    return this.#sealOf(`tick ${number}`).slice(0, TICK_SIGNATURE_LENGTH);
  }

  /** Encrypts or decrypts, in place, the whole blocks that follow the IV. */
  #crypt(bytes: Buffer): Buffer {
    const counters = Buffer.allocUnsafe(bytes.length - IV_BYTES).fill(bytes.subarray(0, IV_BYTES));
    for (let at = 0; at < counters.length; at += BLOCK_BYTES) {
      counters.writeUInt16BE(at / BLOCK_BYTES, at + NONCE_BYTES);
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
