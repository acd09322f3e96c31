/** What the store remembers of definitions from code, and what running processes declare. */
import { COMMON, type Decoder, decoder, fitting, isObject } from "./record-members.ts";

/** What has happened since a definition was stored. Its replacement has none of these flags. */
export interface DefinitionFlags {
  /** 1: a worker or Beat has run with it. */
  readonly ran?: number;
  /** 1: the last process that opened its app had another definition, and could not store that. */
  readonly refused?: number;
}

/** Part of a schedule's, a limit's and a task type's record. */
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

/** `beat/declares/{id}` */
export interface DeclaringBeatRecord {
  readonly host: string;
  readonly pid: number;
  readonly declares: Declarations;
}

const isDeclaration = fitting(COMMON, { hash: "text", version: "number?", knew: "texts?" });

/** Whether `value` has the shape of {@link Declarations}. */
export function isDeclarations(value: unknown): boolean {
  return isObject(value) && Object.values(value).every((each) => isDeclaration(each));
}

/** Reads a {@link DeclaringBeatRecord}. */
export const decodeDeclaringBeat: Decoder<DeclaringBeatRecord> = decoder(
  { ...COMMON, declarations: isDeclarations },
  { host: "text", pid: "number", declares: "declarations" },
);
