/**
 * # Entries in hints
 *
 * A hint (`hints.ts`) also has the small values that a start or a result waits for, so that a watch
 * can deliver them without a read. An entry needs its `createRevision` and `version` too, which
 * only the server knows. So if all parts were applied, it adds the **versions** to its notification
 * and to its answer:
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
const NEWLINE = 10;
const BLOCK_BYTES = 16;

/** A key that a revision may have changed. */
export interface HintedKey {
  readonly key: string;
  /** It has certainly existed, and was deleted. */
  readonly isDeleted: boolean;
  /** What the commit has tried to put there. */
  value?: Buffer;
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

/** The value of a write, if a hint should have it. */
export function awaitedValue(write: Write): Buffer | undefined {
  if (write.op !== "put" || write.lease !== undefined || !AWAITED_KEYS.test(write.key)) return;
  const { value } = write;
  const isOneLine = value.byteLength <= VALUE_BYTES_MAX && !value.includes(NEWLINE);
  return isOneLine ? Buffer.from(value) : undefined;
}

/** Sets the entries of the keys that have values, if the versions are the server's. */
export function addEntries(keys: readonly HintedKey[], hinted: HintedVersions): void {
  const replaced = replacedIn(hinted);
  if (!replaced) return;
  const modRevision = hinted.revision;
  for (const [index, each] of keys.entries()) {
    const { key, value } = each;
    if (!value) continue;
    const { createRevision = modRevision, version = 1 } = replaced.get(index + 1) ?? {};
    each.entry = { key, value, createRevision, modRevision, version };
  }
}

/** The blocks by their positions, which begin at 1; `undefined` unless the signature is right. */
function replacedIn({ seal, revision, versions }: HintedVersions) {
  const bytes = Buffer.from(versions, "hex");
  if (bytes.length === 0 || bytes.length % BLOCK_BYTES !== 0) return undefined;
  const digest = (text: string) => hash("sha256", `${seal}${revision} ${text}`, "buffer");
  const blocks = bytes.subarray(0, -BLOCK_BYTES);
  const signature = digest(`sign ${blocks.toString("hex")}`).subarray(0, BLOCK_BYTES);
  if (!timingSafeEqual(signature, bytes.subarray(-BLOCK_BYTES))) return undefined;
  const replaced = new Map<number, Pick<Entry, "createRevision" | "version">>();
  for (let at = 0; at < blocks.length; at += BLOCK_BYTES) {
    const mask = digest(`mask ${at}`);
    const created = blocks.readBigUInt64BE(at) ^ mask.readBigUInt64BE(0);
    const rest = blocks.readBigUInt64BE(at + 8) ^ mask.readBigUInt64BE(8);
    const position = Number(rest & 0xffn);
    replaced.set(position, { createRevision: Number(created), version: Number(rest >> 8n) });
  }
  return replaced;
}
