/**
 * A process that enqueues a task by name, without its definition, misses options such as its queue.
 * This compares such a call with the definition that workers have published, for a warning.
 */
import { cellOf, type DelayOptions, optionsWhere } from "../define/enqueue-options.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-members.ts";
import type { DefinitionFacts } from "./published-definition.ts";

/** The options of a call, as far as they matter here. */
export type StatedOptions = { readonly [Option in keyof DelayOptions]?: unknown };

/** What a definition has, and a call neither has nor declines. */
export type MissingOptions = Omit<DefinitionFacts, "tags" | "onFailed">;

const NEEDED = [...optionsWhere((row) => cellOf(row, "byName") === "warns:pass"), "codec"];

/** The facts with these names; `undefined` if the definition has none of them. */
export function factsNamed(
  facts: DefinitionFacts,
  names: readonly string[],
): MissingOptions | undefined {
  const found = Object.entries(facts).filter(([name]) => names.includes(name));
  return found.length > 0 ? Object.fromEntries(found) : undefined;
}

/** What any of the calls lacks. `encodes`: their process has a codec. */
export function missingIn(
  calls: readonly StatedOptions[],
  facts: DefinitionFacts,
  encodes: boolean,
): MissingOptions | undefined {
  const has = (call: StatedOptions, option: string) => {
    if (option === "codec") return encodes || call.allowPlain === true;
    // A claim of the call replaces that of the definition, whatever their kinds.
    const ways = CLAIM_KINDS.some((kind) => kind === option) ? CLAIM_KINDS : [option];
    return ways.some((way) => (call[way as keyof StatedOptions] ?? undefined) !== undefined);
  };
  const lacked = NEEDED.filter((name) => name in facts && !calls.every((call) => has(call, name)));
  return factsNamed(facts, lacked);
}

/** Says what is missing. */
export function missingText(name: string, missing: MissingOptions): string {
  const what = Object.keys(missing)
    .join(", ")
    .replace(/, (?=\w+$)/, " and ");
  return `${name} was enqueued without the ${what} of its definition`;
}

/** Says what to pass, as JSON, which is also valid in JavaScript. */
export function optionsAdvice({ codec, ...options }: MissingOptions): string {
  const claim = CLAIM_KINDS.find((kind) => options[kind]);
  const keyed = { ...options, ...(claim && { [claim]: { key: "<key>", ...options[claim] } }) };
  const other = claim ? 'values of your own; "unique": false means no key' : "values of your own";
  const sentences = [
    Object.keys(options).length > 0 && `Pass the options ${JSON.stringify(keyed)}, or ${other}.`,
    claim && claim !== "unique" && `A schedule gets its ${claim} only from a definition.`,
    codec &&
      'The input is stored unencoded: use an app with the codec, or pass "allowPlain": true.',
  ];
  return sentences.filter(Boolean).join(" ");
}

const SQL_CALL = { missing: "texts", at: "number", corrected: "number?" } as const;

/**
 * `sql-call/{name}`: a call from SQL lacked these options at that time. `corrected` is 1 if a later
 * one lacked none.
 */
export type SqlCallRecord = RecordOf<typeof SQL_CALL>;

/** Reads a {@link SqlCallRecord}. */
export const decodeSqlCall: Decoder<SqlCallRecord> = decoder(COMMON, SQL_CALL);
