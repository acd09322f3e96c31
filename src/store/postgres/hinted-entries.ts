/**
 * # Entries in hints
 *
 * The hint in a commit's notification (`hints.ts`) lists its keys. It also has the small values on
 * which a task's start or result depends, so that a watch can deliver them without a read. An entry
 * needs its `createRevision` and `version` too, which only the server knows. So if all parts were
 * applied, the server adds the **versions** to its notification and to its answer:
 *
 * - A block for each put that has replaced an entry: its `createRevision`, its `version` and its
 *   position among the writes. Each block is masked with a hash of the seal. Other puts are new.
 * - A signature of these blocks, which also depends on the seal.
 *
 * Without valid versions, the values do not count. `sql/hints.ts` has the server's side.
 */
import { hash, timingSafeEqual } from "node:crypto";
import type { Write } from "../part.ts";
import type { Entry, Revision } from "../store.ts";

/** Every listener receives every hint, so other values would cost more than they save. */
const AWAITED_KEYS = /^(ready|permit)\/|#state$/;
const VALUE_BYTES_MAX = 1_024;
/** The hex digits of a block, and of the signature. */
const BLOCK_LENGTH = 32;
const HIGH = 2 ** 32;

/** A key that a revision may have changed. */
export interface HintedKey {
  readonly key: string;
  /** It has certainly existed, and was deleted. */
  readonly isDeleted: boolean;
  /** What the commit has tried to put there, as Latin-1. */
  value?: string | undefined;
  /** What it has certainly put there. */
  entry?: Entry;
}

/** What the server says of a commit with this seal. Nothing in it is verified. */
export interface HintedVersions {
  readonly seal: string;
  readonly revision: Revision;
  /** In hex. */
  readonly versions: string;
}

/** The value of a write as Latin-1, if a hint should have it. */
export function awaitedValue(write: Write): string | undefined {
  if (write.op !== "put" || write.lease !== undefined || !AWAITED_KEYS.test(write.key)) return;
  const { value } = write;
  if (value.byteLength > VALUE_BYTES_MAX) return undefined;
  const text = (Buffer.isBuffer(value) ? value : Buffer.from(value)).toString("latin1");
  return text.includes("\n") ? undefined : text;
}

/** Sets the entries of the keys that have values, if the versions are the server's. */
export function addEntries(keys: readonly HintedKey[], hinted: HintedVersions): void {
  const replaced = replacedIn(hinted);
  if (!replaced) return;
  const modRevision = hinted.revision;
  for (const [index, each] of keys.entries()) {
    if (each.value === undefined) continue;
    const value = Buffer.from(each.value, "latin1");
    const { createRevision = modRevision, version = 1 } = replaced[index + 1] ?? {};
    each.entry = { key: each.key, value, createRevision, modRevision, version };
  }
}

/** Compares two signatures in a time that does not depend on their digits. */
export function isSameSignature(given: string, right: string): boolean {
  const bytes = Buffer.from(given);
  return bytes.length === right.length && timingSafeEqual(bytes, Buffer.from(right));
}

/** The blocks by their positions, which begin at 1; `undefined` unless the signature is right. */
function replacedIn({ seal, revision, versions }: HintedVersions) {
  if (versions.length % BLOCK_LENGTH !== 0) return undefined;
  const digest = (text: string) => hash("sha256", `${seal}${revision} ${text}`);
  const blocks = versions.slice(0, -BLOCK_LENGTH);
  const signature = digest(`sign ${blocks}`).slice(0, BLOCK_LENGTH);
  if (!isSameSignature(versions.slice(-BLOCK_LENGTH), signature)) return undefined;
  const replaced: Pick<Entry, "createRevision" | "version">[] = [];
  for (let at = 0; at < blocks.length; at += BLOCK_LENGTH) {
    const mask = digest(`mask ${at / 2}`);
    const word = (index: number) =>
      (wordAt(blocks, at + 8 * index) ^ wordAt(mask, 8 * index)) >>> 0;
    const createRevision = word(0) * HIGH + word(1);
    const last = word(3);
    replaced[last & 0xff] = { createRevision, version: word(2) * 2 ** 24 + (last >>> 8) };
  }
  return replaced;
}

/** The 32 bits whose hex digits begin at `at`. */
function wordAt(hex: string, at: number): number {
  return Number.parseInt(hex.slice(at, at + 8), 16);
}
