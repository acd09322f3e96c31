/** The keys of the chats' locks. */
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
