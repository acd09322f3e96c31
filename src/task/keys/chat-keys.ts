/**
 * Builds the keys of the lock that lets only one request at a time start a turn of an AI chat. Each
 * request writes a key of its own, and the oldest key holds the lock. `tag` identifies the chat.
 */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `chat/{tag}/{nonce}`: on a lease, while a request holds the chat's lock or waits for it. */
export function chatLockKey(tag: string, nonce: string): string {
  return `${PREFIX.chat}${tag}/${nonce}`;
}

/** The holder of a chat's lock, and those who wait for it. */
export function chatLockRange(tag: string): KeyRange {
  return prefixRange(chatLockKey(tag, ""));
}
