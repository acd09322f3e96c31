/**
 * Only a `Queue` of `etask/bullmq` can add a job: it alone has the options that decide the job's
 * attempts and removal. So the command and the HTTP API enqueue and schedule none.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { marksOf } from "../../base/values/marks.ts";
import { requireTaskName } from "../../task/keys/names.ts";
import type { TasksDeps } from "../tasks-and-workers.ts";

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the tasks of this type are jobs. */
export async function refuseJobs({ registry, services }: TasksDeps, name: string): Promise<void> {
  const definition = registry.find(requireTaskName(name));
  const marks = definition ? marksOf(definition) : await services.byName.published(name);
  if (!marks?.ownWorker) return;
  throw new InvalidOptionsError(
    `The tasks of ${name} are jobs of etask/bullmq, which get their names and options from a ` +
      "Queue. Add the job in your code, with queue.add(name, data) or queue.upsertJobScheduler. " +
      "Nothing was changed.",
  );
}
