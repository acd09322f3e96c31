import { RecordMalformedError } from "../../base/errors.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { getSince } from "../../store/read-since.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { AttemptRun, AttemptRunDeps } from "./attempt-run.ts";

/**
 * Reads the spec of an attempt if it was too large for the ready entry.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when it is missing or damaged.
 */
export async function readSpec(
  run: AttemptRun,
  { store, runtime, giveUp }: AttemptRunDeps,
): Promise<SpecRecord> {
  const { id, fence } = run.attempt;
  if (!run.spec) {
    const read = () => getSince(store, taskKey(id, "spec"), fence);
    const entry = await untilAnswered(read, runtime, giveUp);
    run.spec = entry && readOr(entry, decodeSpec);
    run.specBytes = entry?.value.byteLength ?? 0;
  }
  if (run.spec?.id === id) return run.spec;
  throw new RecordMalformedError(`The record ${taskKey(id, "spec")} is missing or damaged.`);
}
