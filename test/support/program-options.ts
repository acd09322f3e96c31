import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type ParseArgsConfig, parseArgs } from "node:util";
import { durationMs } from "../../src/base/time/duration.ts";
import { requireInteger, requireOneOf } from "../../src/base/values/options.ts";

type Described = NonNullable<ParseArgsConfig["options"]>;
type Given<T extends Described> = ReturnType<
  typeof parseArgs<{ options: T; allowPositionals: true }>
>;

/** What a program was told. Its methods end the program when an option makes no sense. */
export interface ProgramOptions<T extends Described> {
  readonly values: Given<T>["values"];
  readonly positionals: readonly string[];
  /** The option as a whole number. */
  number(name: keyof T & string, min: number, max: number): number;
  /** The option as milliseconds, from text such as "30s". */
  duration(name: keyof T & string, minMs: number, maxMs: number): number;
  /** The option as one of some words. */
  oneOf<Word extends string>(name: keyof T & string, words: readonly Word[]): Word;
}

/**
 * Reads the options of a program of this repository, such as `npm run sim`. With `--help` it shows
 * the comment that the program's file begins with; what makes no sense ends it with code 2.
 *
 * @param url The program's `import.meta.url`.
 * @param allowPositionals Whether it takes words that belong to no option.
 */
export function readOptions<const T extends Described>(
  url: string,
  options: T,
  allowPositionals = false,
): ProgramOptions<T> {
  const given = orEnd(url, () =>
    parseArgs({
      options: { ...options, help: { type: "boolean" } } as T,
      allowPositionals,
    }),
  );
  const values = given.values as Given<T>["values"];
  const givenFor = (name: string): unknown => (values as Readonly<Record<string, unknown>>)[name];
  if (givenFor("help") === true) {
    console.log(usageOf(url));
    process.exit(0);
  }
  return {
    values,
    positionals: given.positionals,
    number: (name, min, max) =>
      orEnd(url, () => {
        const text = String(givenFor(name));
        return requireInteger(`--${name}`, /^\d+$/.test(text) ? Number(text) : text, min, max);
      }),
    duration: (name, minMs, maxMs) =>
      orEnd(url, () => durationMs(`--${name}`, String(givenFor(name)), minMs, maxMs)),
    oneOf: (name, words) => orEnd(url, () => requireOneOf(`--${name}`, givenFor(name), words)),
  };
}

function orEnd<Result>(url: string, act: () => Result): Result {
  try {
    return act();
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : error}\n\n${usageOf(url)}`);
    process.exit(2);
  }
}

/** The comment that a file begins with, without its stars. */
function usageOf(url: string): string {
  const [, comment = ""] = /^\/\*\*(.*?)\*\//s.exec(readFileSync(fileURLToPath(url), "utf8")) ?? [];
  return comment.replace(/^ *\* ?/gm, "").trim();
}
