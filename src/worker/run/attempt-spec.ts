/**
 * Gets the spec for a running attempt. A small spec usually comes with the task's entry in its
 * queue. Otherwise it has to be read. If the app has a codec, as for encryption, the user's data in
 * it is wrapped in *envelopes*, which are decoded here.
 */

import { NEXT_STAGE } from "../../base/async/next-stage.ts";
import { RecordMalformedError } from "../../base/errors.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { decodingStore } from "../../task/codec/decoding-store.ts";
import { fieldsOfSpec } from "../../task/codec/user-fields.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { readAllSteps } from "../../task/steps/step-record.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { waitForKey } from "./missing-key.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** The spec of an attempt if it is at hand and decoded. Otherwise call {@link readSpec}. */
export function loadedSpec({ spec, attempt }: AttemptRun): SpecRecord | undefined {
  return spec?.id === attempt.id && !isEncodedSpec(spec) ? spec : undefined;
}

/** Whether an input, or the error that the spec records, is still encoded. */
function isEncodedSpec({ input, parentInputs, ending, hookOf }: SpecRecord): boolean {
  if (isEnvelope(input) || isEnvelope(parentInputs)) return true;
  return ending?.error?.encoded !== undefined || hookOf?.error.encoded !== undefined;
}

/**
 * Reads the spec unless the attempt has it, decodes it, and stores it in `run.spec`. If the codec
 * fails, the task is paused, and the codec's error is thrown.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when it is missing or damaged.
 */
export async function readSpec(run: AttemptRun, deps: AttemptRunDeps): Promise<SpecRecord> {
  const { store, runtime, giveUp, coder } = deps;
  const { id } = run.attempt;
  if (!run.spec) {
    const read = () => store.get(taskKey(id, "spec"));
    const entry = await untilAnswered(read, runtime, giveUp);
    run.spec = entry && readOr(entry, decodeSpec);
    run.specBytes = entry?.value.byteLength ?? 0;
  }
  if (run.spec && isEncodedSpec(run.spec)) {
    // `decodeFields` works in place, so copy the objects that it changes.
    const spec = { ...run.spec };
    if (spec.ending) spec.ending = { ...spec.ending };
    if (spec.hookOf) spec.hookOf = { ...spec.hookOf };
    // Yield for one microtask. Attempts that start together then decode in a row, which is faster.
    await NEXT_STAGE;
    const pending = coder.decodeFields(fieldsOfSpec(spec));
    if (pending) await pending.catch((error) => waitForKey(run, deps, error));
    run.spec = spec;
  }
  if (run.spec?.id === id) return run.spec;
  throw new RecordMalformedError(`The record ${taskKey(id, "spec")} is missing or damaged.`);
}

/**
 * Starts to read a workflow's recorded steps while its spec is being read, which saves a round
 * trip. If this read fails, the engine reads them again later, and handles the error.
 */
export function readStepsBesideSpec(run: AttemptRun, { store, coder }: AttemptRunDeps): void {
  const { id, state } = run.attempt;
  if (!hasSteps(state)) return;
  // Reject if decoding fails, or an envelope would be taken for the result of a step.
  const decoded = decodingStore(store, coder, (error) => Promise.reject(error));
  run.stepsRead = readAllSteps(decoded, id).catch(() => undefined);
}
