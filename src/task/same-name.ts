import type { Entry } from "../store/store.ts";
import { IdTakenError } from "./define/enqueuer.ts";
import { readOr } from "./read/task-reader.ts";
import { decodeSpec } from "./records/decode.ts";
import type { SpecRecord } from "./records/records.ts";
import { type Tagged, tagMismatch } from "./tags.ts";

/** What decides whether a call may join the task with its id. */
export type JoiningCall = Pick<SpecRecord, "id" | "name"> & Tagged;

/** The error for a task whose id belongs to the spec `there`, unless it may join that. */
export function clashWith(task: JoiningCall, there: Entry): Error | undefined {
  const other = readOr(there, decodeSpec);
  if (!other) return undefined;
  return other.name === task.name ? tagMismatch(task, other) : idTakenError(task, other.name);
}

/** The error for a task whose id belongs to a task with the name `other`. */
export function idTakenError({ id, name }: JoiningCall, other: string): IdTakenError {
  return new IdTakenError(
    `ID ${id} is already used by task ${other}; ${name} was not enqueued. Use a distinct ` +
      `id, such as ${name}/${id}.`,
  );
}

/** @throws IdTakenError or TagMismatchError from {@link clashWith}. */
export function requireSameName(task: JoiningCall, there: Entry): void {
  const clash = clashWith(task, there);
  if (clash) throw clash;
}
