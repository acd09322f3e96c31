/**
 * Schedules, limits and task types are defined in code, and their definitions are also stored.
 * During a deploy, processes with old and new code share the store, and must agree on which
 * definition wins (`broker/declarations/rule.ts`). These are the records for that decision:
 *
 * - each stored definition has its digest, and those of the definitions that it has replaced;
 * - each worker and Beat publishes the digests of the definitions in its code, its *declarations*.
 */
import { COMMON, type Decoder, decoder, isObject, typeGuardFor } from "./record-schema.ts";

/** What has happened since a definition was stored. A new definition starts without flags. */
export interface DefinitionFlags {
  /** 1: a worker or Beat has run with this definition. */
  readonly ran?: number;
  /** 1: the last process that opened its app had another definition, and could not store that. */
  readonly refused?: number;
}

/** The fields that the record of a schedule, a limit or a task type has about its definition. */
export interface DeclaredHistory extends DefinitionFlags {
  /** The digest of the stored definition. */
  readonly hash: string;
  /** The digests of the definitions that it has replaced, the newest last. */
  readonly superseded: readonly string[];
  /** Absent: 0. */
  readonly version?: number;
}

/** One definition in the code of a worker or Beat. Its digests are shortened. */
export interface Declaration {
  readonly hash: string;
  /** Absent: 0. */
  readonly version?: number;
  /** The other definitions that the store had seen when the process started. */
  readonly knew?: readonly string[];
}

/** The declarations of one worker or Beat, by the keys of their records. */
export type Declarations = Readonly<Record<string, Declaration>>;

/** `beat/declares/{id}`: the declarations of a Beat. */
export interface DeclaringBeatRecord {
  readonly host: string;
  readonly pid: number;
  readonly declares: Declarations;
}

const isDeclaration = typeGuardFor(COMMON, { hash: "text", version: "number?", knew: "texts?" });

/** Whether `value` has the shape of {@link Declarations}. */
export function isDeclarations(value: unknown): boolean {
  return isObject(value) && Object.values(value).every((each) => isDeclaration(each));
}

/** Reads a {@link DeclaringBeatRecord}. */
export const decodeDeclaringBeat: Decoder<DeclaringBeatRecord> = decoder(
  { ...COMMON, declarations: isDeclarations },
  { host: "text", pid: "number", declares: "declarations" },
);
