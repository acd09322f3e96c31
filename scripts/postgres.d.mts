/** A program, and the options with which to spawn it. */
export interface PostgresProgram {
  readonly file: string;
  readonly options: {
    readonly uid?: number;
    readonly gid?: number;
    readonly env: Readonly<Record<string, string>>;
  };
}

export function findPostgres(name?: string): PostgresProgram;
export function ensurePostgres(): Promise<void>;
