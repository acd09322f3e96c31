/**
 * A health check for tasks enqueued from SQL. Such a call does not see the task's definition in
 * code, so it can omit options that the definition has. The omission is recorded for each task
 * type, and this check turns the recent records into warnings.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { sentencesOf } from "../base/text/sentences.ts";
import { ageText } from "../base/time/duration.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import {
  decodeSqlCall,
  missingText,
  optionsAdvice,
  pickPublished,
} from "../task/enqueue/missing-options.ts";
import { readPublished } from "../task/enqueue/published-definition.ts";
import { SQL_CALLS_RANGE } from "../task/keys/definition-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { type CheckContext, type Finding, warning } from "./finding.ts";

const TYPES_MAX = 200;
/**
 * How long a faulty call is reported. A later correct call shortens the time, but not to zero,
 * because it may come from different code.
 */
const LASTS_MS = { alone: 86_400_000, corrected: 60_000 };

/** The task types that SQL has recently enqueued without options of their definition. */
export async function checkSqlCalls({ store, now }: CheckContext): Promise<Finding[]> {
  const { entries } = await store.range(SQL_CALLS_RANGE, { limit: TYPES_MAX });
  const found = await mapConcurrent(entries, async (entry): Promise<Finding[]> => {
    const call = readOr(entry, decodeSqlCall);
    if (!call || now - call.at >= LASTS_MS[call.corrected ? "corrected" : "alone"]) return [];
    const name = entry.key.slice(SQL_CALLS_RANGE.start.length);
    const missing = pickPublished((await readPublished(store, name)) ?? {}, call.missing);
    if (!missing) return [];
    const headline = `${missingText(name, missing)}, from SQL, ${ageText(now - call.at)} ago`;
    const details = sentencesOf(optionsAdvice(missing));
    const statement = { headline, details, subject: { kind: "type", name } } as const;
    // A codec is no option of the call.
    const options = Object.keys(missing).filter((option) => option !== "codec");
    const advice = options.length > 0 ? OPERATING_STEPS.passOptions(options) : {};
    const finding = warning("sql-options-missing", statement, advice);
    return [{ ...finding, key: `sql ${name}` }];
  });
  return found.flat();
}
