/** Keeps an edit or a retry from turning a job of `etask/bullmq` into one that cannot run. */
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { Edit } from "./edit.ts";

/** The change does not suit this one job, so a retry of many tasks skips it. */
export class JobEditError extends InvalidOptionsError {}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless a job keeps its queue and its fields. */
export function requireStaysJob({ id, name, ownWorker }: SpecRecord, edit: Edit): void {
  if (!ownWorker) return;
  // The queue of a job has the name of its type.
  if (edit.queue !== undefined && edit.queue !== name) {
    throw new JobEditError(
      `queue must stay ${name}, where the Worker of job ${id} looks for it; got ` +
        `${shown(edit.queue)}. Nothing was changed.`,
    );
  }
  if (!edit.input) return;
  const job = Object(edit.input.value);
  const hasOptions = typeof job.opts === "object" && job.opts !== null;
  if (typeof job.name === "string" && job.data !== undefined && hasOptions) return;
  throw new JobEditError(
    `input must have name, data and opts, because ${id} is a job of etask/bullmq. Nothing was ` +
      `changed. Copy its input, and change only data: etask tasks get ${id} --json`,
  );
}
