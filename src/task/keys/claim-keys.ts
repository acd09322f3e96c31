/**
 * Builds and parses the store keys behind the options `unique`, `throttle` and `debounce`.
 *
 * A task with one of these options holds a claim at `{kind}/{name}/{key}`, with the task's name and
 * the key that the user gave, as in `unique/mail.send/user-7`. Neither a kind nor a name contains a
 * `/`, so the store key can be parsed even if the user's key does. The parameter `claim` below is
 * always such a whole store key.
 */

import { PREFIX } from "./families.ts";
import { deadlineKey, parseDeadlineKey } from "./keyspace.ts";
import { isId, isTaskName } from "./names.ts";

/** The kind of a claim, see `task/define/claim.ts`. */
export type ClaimKind = "unique" | "throttle" | "debounce";

/** Every {@link ClaimKind}. */
export const CLAIM_KINDS: readonly ClaimKind[] = ["unique", "throttle", "debounce"];

/** `unique/{name}/{key}`, `throttle/{name}/{key}` or `debounce/{name}/{key}` */
export function claimKey(kind: ClaimKind, name: string, key: string): string {
  return `${PREFIX[kind]}${name}/${key}`;
}

/** `throttle/etask.once/{once}`: says that a call has taken effect; see `idempotency-record.ts`. */
export function idempotencyRecordKey(once: string): string {
  return claimKey("throttle", "etask.once", once);
}

/**
 * `replaced/{name}/{key}#{id}`: marks that task `id` held this `unique` claim until
 * `unique.replace` cancelled it, and may still have done its work.
 */
export function replacedKey(claim: string, id: string): string {
  return `${PREFIX.replaced}${claim.slice(PREFIX.unique.length)}#${id}`;
}

/**
 * `replaced/{name}/{key}#`: a backup of the claim's entry while that lists replaced tasks. It is
 * needed because a task without `replace` deletes the entry when it ends.
 */
export function claimCopyKey(claim: string): string {
  return replacedKey(claim, "");
}

/** Parses a claim's key; `undefined` for other keys. */
export function parseClaimKey(
  text: string,
): { kind: ClaimKind; name: string; key: string } | undefined {
  const [first, name, ...rest] = text.split("/");
  const kind = CLAIM_KINDS.find((known) => known === first);
  const key = rest.join("/");
  return kind && isTaskName(name) && isId(key) ? { kind, name, key } : undefined;
}

/**
 * `deadline/{minute}/{milliseconds}/#{claim}`: makes the Beat check the claim after that time. No
 * id contains `#`, so these entries cannot be mistaken for the deadlines of tasks.
 */
export function claimDeadlineKey(at: number, claim: string): string {
  return deadlineKey(at, `#${claim}`);
}

/** The time and the claim in such a key; `undefined` for other keys. */
export function parseClaimDeadlineKey(key: string): { at: number; claim: string } | undefined {
  const parsed = parseDeadlineKey(key);
  const claim = parsed?.id.startsWith("#") ? parsed.id.slice(1) : undefined;
  if (!parsed || claim === undefined || !parseClaimKey(claim)) return undefined;
  return { at: parsed.at, claim };
}

/**
 * The prefix of all zombie markers. They make a task with `unique.replace` wait for a handler that
 * has outlived its attempt. They are stored among the permits; no limit is named `!`.
 */
export const ZOMBIE_MARKERS: string = `${PREFIX.permit}!/`;

/** `permit/!/{name}/{key}#~`: the prefix of the zombie markers of a claim. */
export function zombiesPrefix(claim: string): string {
  return `${ZOMBIE_MARKERS}${claim.slice(PREFIX.unique.length)}#~`;
}
