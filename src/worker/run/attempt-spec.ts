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

/** The spec of an attempt, if it needs no {@link readSpec}. */
export function loadedSpec({ spec, attempt }: AttemptRun): SpecRecord | undefined {
  return spec?.id === attempt.id && !isEncodedSpec(spec) ? spec : undefined;
}

function isEncodedSpec({ input, parentInputs, ending, hookOf }: SpecRecord): boolean {
  if (isEnvelope(input) || isEnvelope(parentInputs)) return true;
  return ending?.error?.encoded !== undefined || hookOf?.error.encoded !== undefined;
}

/**
 * Reads the spec of an attempt if it was too large for the ready entry, and decodes it.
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
    const spec = { ...run.spec };
    if (spec.ending) spec.ending = { ...spec.ending };
    if (spec.hookOf) spec.hookOf = { ...spec.hookOf };
    await NEXT_STAGE;
    const pending = coder.decodeFields(fieldsOfSpec(spec));
    if (pending) await pending.catch((error) => waitForKey(run, deps, error));
    run.spec = spec;
  }
  if (run.spec?.id === id) return run.spec;
  throw new RecordMalformedError(`The record ${taskKey(id, "spec")} is missing or damaged.`);
}

/**
 * Starts to read the steps of a workflow whose spec must be read too, which saves a round trip. If
 * that fails, the journal reads them itself, and handles the error.
 */
export function readStepsBesideSpec(run: AttemptRun, { store, coder }: AttemptRunDeps): void {
  const { id, state } = run.attempt;
  if (!hasSteps(state)) return;
  // An envelope must not pass for the result of a step.
  const decoded = decodingStore(store, coder, (error) => Promise.reject(error));
  run.stepsRead = readAllSteps(decoded, id).catch(() => undefined);
}
