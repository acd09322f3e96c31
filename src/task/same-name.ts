import type { Entry } from "../store/store.ts";
import { IdTakenError } from "./define/enqueuer.ts";
import { readOr } from "./read/task-reader.ts";
import { decodeSpec } from "./records/decode.ts";
import type { SpecRecord } from "./records/records.ts";

type Named = Pick<SpecRecord, "id" | "name">;

/** The error for a task whose id belongs to the spec `there`, unless that has the same name. */
export function clashWith({ id, name }: Named, there: Entry): IdTakenError | undefined {
  const other = readOr(there, decodeSpec)?.name;
  if (other === undefined || other === name) return undefined;
  return idTakenError({ id, name }, other);
}

/** The error for a task whose id belongs to a task with the name `other`. */
export function idTakenError({ id, name }: Named, other: string): IdTakenError {
  return new IdTakenError(
    `ID ${id} is already used by task ${other}; ${name} was not enqueued. Use a distinct ` +
      `id, such as ${name}/${id}.`,
  );
}

/** @throws IdTakenError (`ID_TAKEN`) from {@link clashWith}. */
export function requireSameName(task: Named, there: Entry): void {
  const clash = clashWith(task, there);
  if (clash) throw clash;
}
