/**
 * Adds an item of a `collected` task to the list of its key.
 *
 * A list is one waiting task that holds a `debounce` claim, and whose input is its items. A call
 * comes as the spec of a list of one. If the claim names an *open* list, the item is appended.
 * Otherwise the call's own spec is stored, and takes the claim (`enqueue-claimed.ts`).
 *
 * - A list is open until it is full, or a worker has taken it. So all attempts get the same items.
 * - An item is appended only if the task is unchanged, so no concurrent call or take loses one.
 * - Every call has an idempotency record or a stored request, which its commit uses up. So an item
 *   whose commit is sent again is not doubled, even if its list has closed meanwhile.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { encodeJson } from "../../base/values/json.ts";
import { AGAIN } from "../../coordination/until-held.ts";
import { commitWith } from "../../store/extras.ts";
import { keyAbsent, type Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { requireKey } from "../../task/codec/codec.ts";
import { isFull, LIST_BYTES_MAX } from "../../task/define/collecting.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import { sequenceFloor, sequenceTime, sequenceWithin } from "../../task/keys/ready-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { positionOf, sequenceOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { hasSameTags, TagMismatchError } from "../../task/tags.ts";
import { editPart } from "../moves/edit.ts";
import { move } from "../moves/move.ts";
import { type EnqueueExtras, type EnqueueReceipt, nearlyFull } from "./enqueue.ts";
import type { EncodedSpec } from "./spec.ts";

/**
 * Appends the call's item to `list`, the holder of its claim. Returns `undefined` if the item needs
 * a new list, and `AGAIN` if `list` has changed meanwhile.
 *
 * @throws TagMismatchError or InvalidOptionsError for an item with other tags or limit keys.
 * @throws DecodeFailedError (`DECODE_FAILED`) if this process lacks the codec's key.
 */
export async function addItem(
  store: Store,
  now: number,
  { spec: call, debounce }: EncodedSpec,
  list: StoredTask,
  { withEffect, isAdmitted }: EnqueueExtras,
): Promise<EnqueueReceipt | typeof AGAIN | undefined> {
  const size = debounce?.size as number;
  if (!isOpen(list, now) || !hasSameRules(call, list.spec)) return undefined;
  for (const spec of [list.spec, call]) requireKey(spec, "add an item to its list");
  const stored = list.spec.input as readonly unknown[];
  if (isFull(stored, size)) return undefined;
  requireSameOwner(call, list.spec);
  const items = [...stored, ...(call.input as readonly unknown[])];
  if (encodeJson(items).byteLength > LIST_BYTES_MAX) {
    const [closed] = await store.commit([listPart(list, stored, now, true)]);
    return closed?.applied ? undefined : AGAIN;
  }
  const { guards, writes } = listPart(list, items, now, isFull(items, size));
  // No witness: a call with an equal item writes an equal list, and would pass for this one.
  const part = {
    guards: isAdmitted ? guards : [...guards, keyAbsent(ADMISSION_KEY)],
    writes,
    otherwise: [ADMISSION_KEY],
  };
  const [added] = await commitWith(store, [part], withEffect?.(list.id));
  if (added?.applied) return { id: list.id, revision: added.revision, created: false };
  if (added?.reads[0] && !isAdmitted) throw nearlyFull(call.id);
  return AGAIN;
}

/**
 * The call's own list, with a position in the queue behind the closed `list` of its key. Its ULID
 * may be older than that list's, if the call was slow or its clock is behind.
 */
export function queuedBehind(list: StoredTask, call: EncodedSpec): EncodedSpec {
  const [earlier, own] = [positionOf(list.spec, list.state).sequence, sequenceOf(call.spec)];
  if (own > earlier) return call;
  const sequence = sequenceWithin(sequenceFloor(sequenceTime(earlier) + 1), own);
  // As for a request, `requestedAt: 0` says that the id is still a generated one.
  const spec = { ...call.spec, sequence, requestedAt: 0 };
  return { ...call, spec, bytes: formatOf(spec).encode(spec) };
}

function isOpen({ spec, state }: StoredTask, now: number): boolean {
  // An attempt that was given back is not counted, but its handler may have seen the items.
  if (!spec.collected || state?.takenAt !== undefined) return false;
  // A late item must not inherit a deadline that has nearly passed.
  const hasDeadline = (spec.expiresAt ?? spec.deadlineAt) !== undefined;
  return !hasDeadline || now < (spec.debounce?.latestAt ?? 0);
}

/** False after a deploy that adds or removes the tags or a limit, which must refuse no item. */
function hasSameRules(call: SpecRecord, list: SpecRecord): boolean {
  const namesOf = ({ limits = [] }: SpecRecord) => limits.map(({ name }) => name).join();
  return namesOf(call) === namesOf(list) && !call.definedTags === !list.definedTags;
}

/** The messages omit the list's tags and keys, because they may name another tenant. */
function requireSameOwner(call: SpecRecord, list: SpecRecord): void {
  const outcome = `than the list ${list.id} with its key, so it was not added`;
  if (!hasSameTags(call, list)) {
    throw new TagMismatchError(
      `An item of ${call.name} with the tags ${JSON.stringify(call.tags ?? [])} has other ` +
        `tags ${outcome}. Make whatever the tags depend on part of the key.`,
    );
  }
  const limit = call.limits?.find(({ key }, index) => key !== list.limits?.[index]?.key);
  if (!limit) return;
  throw new InvalidOptionsError(
    `An item of ${call.name} has another key for the limit ${limit.name} ${outcome}. Make ` +
      "the limit's key part of the key of collected().",
  );
}

/** Stores `items`. A full list becomes due, unless a person has chosen its time. */
function listPart(list: StoredTask, items: readonly unknown[], now: number, full: boolean): Part {
  const state = currentState(list.spec, list.state);
  if (full && state.state === "scheduled" && state.rescheduledTo === undefined) {
    return editPart(list, { input: { value: items }, dueAt: now }, Math.max(now, state.at));
  }
  return move(list, state, { spec: { ...list.spec, input: items } });
}
