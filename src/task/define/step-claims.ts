/**
 * `unique`, `throttle` and `debounce` cannot apply to a child task or to a part of a canvas, since
 * each gets a task of its own. So its caller must turn them off, with `unique: false`.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { isFirstWarning } from "../../base/first-warning.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import type { ClaimOptions } from "./claim.ts";
import { CANVAS_PARTS } from "./internal-members.ts";

/** What these checks need of a task. */
export interface ClaimingTask extends ClaimOptions {
  readonly name: string;
  readonly [CANVAS_PARTS]?: readonly ClaimingTask[] | undefined;
}

/** Why a task cannot be a child, with the remedies; `undefined` if it can. */
export function claimTextOfChild(task: ClaimingTask, call: ClaimOptions): string | undefined {
  const kind = call.unique === false ? undefined : claimKindOf(task);
  if (kind === undefined) return claimTextOfParts(task);
  return (
    `${task.name} has ${kind}, which cannot apply to a child task. To run it regardless, pass ` +
    "{ unique: false } to ctx.run or ctx.map, or use its derive({ unique: false }). To bound how " +
    `many run, give it a limit with that key. To keep ${kind}, call its delay() in ctx.step.`
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for a canvas with a part that has a claim. */
export function requireUnclaimedParts(task: ClaimingTask): void {
  const text = claimTextOfParts(task);
  if (text !== undefined) throw new InvalidOptionsError(text);
}

/** Warns once of a claim that a stored canvas drops, because its producer did not know of it. */
export function warnOfClaimedPart(part: ClaimingTask): void {
  const option = claimKindOf(part);
  if (option === undefined || !isFirstWarning("claimed-part", part)) return;
  const warning = `A stored canvas runs ${part.name} without its key. ${partText(part, option)}`;
  publish("etask:task:option-ignored", { name: part.name, option, warning });
}

function partText({ name }: ClaimingTask, kind: string): string {
  return (
    `${name} has ${kind}, which cannot apply to a part of a canvas. To run it regardless, make ` +
    "the canvas of its derive({ unique: false }). To bound how many run, give it a limit with " +
    "that key."
  );
}

function claimTextOfParts(task: ClaimingTask): string | undefined {
  for (const part of task[CANVAS_PARTS] ?? []) {
    const kind = claimKindOf(part);
    const text = kind === undefined ? claimTextOfParts(part) : partText(part, kind);
    if (text !== undefined) return text;
  }
  return undefined;
}

function claimKindOf(task: ClaimOptions): string | undefined {
  return CLAIM_KINDS.find((kind) => task[kind]);
}
