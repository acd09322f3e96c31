/**
 * Finds the options that a call by name lacks, and words the warning about them. For calls from
 * SQL, which cannot be warned, it has the record from which a finding is reported.
 *
 * A process that enqueues a task by name does not have its definition. Workers therefore publish
 * some of its options in the store. If the definition has `debounce` and a call passes no
 * key, `debounce` is missing. For a call from SQL, the workers' `codec` counts as such an option
 * too. Any other call without it is refused (`broker/definitions/plain-guard.ts`).
 */
import { isPlainUnique } from "../define/claim.ts";
import { type DelayOptions, optionEffectIn, optionsWhere } from "../define/enqueue-options.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-schema.ts";
import type { PublishedOptions } from "./published-definition.ts";

/** The options of a call, as far as they matter here. */
export type StatedOptions = { readonly [Option in keyof DelayOptions]?: unknown };

/** The options that the definition has, and that a call has neither set nor turned off. */
export type MissingOptions = Pick<PublishedOptions, "unique" | "debounce" | "codec">;

/**
 * The options that a call by name must pass itself, because no worker can add them later: `codec`,
 * and the *claims* `debounce`, and `unique` unless it is plain.
 */
const CALLER_MUST_PASS = [
  ...optionsWhere((row) => optionEffectIn(row, "byName") === "warns:pass"),
  "unique",
  "codec",
];

/** Picks those of the named options that the definition has and a call must pass, if any. */
export function pickPublished(
  published: PublishedOptions,
  names: readonly string[],
): MissingOptions | undefined {
  const found = Object.entries(published).filter(
    ([name]) => names.includes(name) && CALLER_MUST_PASS.includes(name),
  );
  return found.length > 0 ? Object.fromEntries(found) : undefined;
}

/** The options that at least one of the calls lacks. */
export function missingOptionsIn(
  calls: readonly StatedOptions[],
  published: PublishedOptions,
  from?: "sql",
): MissingOptions | undefined {
  const isPassed = (call: StatedOptions, option: string) => {
    if (option === "codec") return from !== "sql" || call.allowPlain === true;
    if (option === "unique" && isPlainUnique(published.unique)) return true;
    // A claim of the call replaces that of the definition, whatever their kinds.
    const alternatives = CLAIM_KINDS.some((kind) => kind === option) ? CLAIM_KINDS : [option];
    return alternatives.some(
      (name) => (call[name as keyof StatedOptions] ?? undefined) !== undefined,
    );
  };
  const lacked = CALLER_MUST_PASS.filter(
    (name) => name in published && !calls.every((call) => isPassed(call, name)),
  );
  return pickPublished(published, lacked);
}

/** The first sentence of the warning, which lists the missing options as "a, b and c". */
export function missingText(name: string, missing: MissingOptions): string {
  const what = Object.keys(missing)
    .join(", ")
    .replace(/, (?=\w+$)/, " and ");
  return `${name} was enqueued without the ${what} of its definition`;
}

/**
 * The rest of the warning, with the options as JSON, which is also valid in JavaScript: `Pass the
 * options {"debounce":{"key":"<key>","wait":"5s"}}, or values of your own`.
 */
export function optionsAdvice({ codec, ...options }: MissingOptions): string {
  const claim = (["unique", "debounce"] as const).find((kind) => options[kind]);
  const sentences: string[] = [];
  if (claim) {
    const json = JSON.stringify({ [claim]: { key: "<key>", ...options[claim] } });
    sentences.push(
      `Pass the options ${json}, or values of your own; "unique": false means no key.`,
    );
    if (claim !== "unique") sentences.push(`A schedule gets its ${claim} only from a definition.`);
  }
  const codecAdvice = 'use an app with the codec, or pass "allowPlain": true';
  if (codec) sentences.push(`The input is stored unencoded: ${codecAdvice}.`);
  return sentences.join(" ");
}

const SQL_CALL = { missing: "texts", at: "number", corrected: "number?" } as const;

/**
 * The record at `sql-call/{name}`: at the time `at`, a call from SQL lacked the `missing` options.
 * `corrected` is 1 if a later call lacked none.
 */
export type SqlCallRecord = RecordOf<typeof SQL_CALL>;

/** Reads a {@link SqlCallRecord}. */
export const decodeSqlCall: Decoder<SqlCallRecord> = decoder(COMMON, SQL_CALL);
