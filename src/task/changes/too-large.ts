/** Turns the store's refusal of an oversized commit into an error that names the large values. */
import { PayloadTooLargeError } from "../../base/values/payload.ts";
import { InvalidCommitError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { parseTaskKey } from "../keys/keyspace.ts";

/** A value is named if it takes at least this share of the limit. */
const NAMED_SHARE = 1 / 10;

/** `PAYLOAD_TOO_LARGE` with the reason if the error is such a refusal; otherwise the error. */
export function explainedIfTooLarge(error: unknown): unknown {
  if (!(error instanceof InvalidCommitError) || !error.excess) return error;
  const { of, bytes, bytesMax, values } = error.excess;
  const large = values
    .filter((value) => value.bytes >= bytesMax * NAMED_SHARE)
    .map((value) => `${contentOf(value.key)} (${value.bytes} bytes)`);
  const reason = large.length > 0 ? ` It has to write ${large.join(" and ")}.` : "";
  return new PayloadTooLargeError(
    `This change needs one ${of} of ${bytes} bytes, and the store allows ${bytesMax}, so ` +
      `nothing was changed.${reason} Store large data elsewhere and pass a reference.`,
  );
}

function contentOf(key: string): string {
  const task = parseTaskKey(key);
  if (task) return `the ${task.part === "spec" ? "input" : "outcome"} of task ${task.id}`;
  if (!key.startsWith(PREFIX.step)) return `the record ${key}`;
  const [id, step] = key.slice(PREFIX.step.length).split("#");
  return `the result of step ${step} of task ${id}`;
}
