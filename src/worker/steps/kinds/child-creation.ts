/** Turns the enqueue request of a child task (`child.ts`) into the part that creates it. */
import { enqueuePart } from "../../../broker/enqueue/enqueue.ts";
import { idOf, specOf } from "../../../broker/enqueue/spec.ts";
import type { Write } from "../../../store/part.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { usesSeeds } from "../../../task/processes/known-layout.ts";
import type { SpecRecord } from "../../../task/records/records.ts";
import { formatOf } from "../../../task/records/task-format.ts";
import { seedOfChild } from "../../../task/steps/seeds.ts";
import type { NewTask, StepsHost } from "../engine/host.ts";

/** The spec of a step's task that is created now. */
export function childSpec(host: StepsHost, request: EnqueueRequest): SpecRecord {
  const createdAt = host.runtime.clock.now();
  const sequence = host.nextSequence();
  const id = idOf(request, sequence);
  // A seed gives a child the same idempotency keys if it is created again after a restore.
  const seed = usesSeeds(host.store) ? seedOfChild(host.spec, id, request.name) : undefined;
  return specOf(request, { createdAt, sequence }, seed);
}

/** Builds the part that creates a task and applies the writes in `also`. */
export function newTask(host: StepsHost, request: EnqueueRequest, also: readonly Write[]): NewTask {
  const spec = childSpec(host, request);
  const part = enqueuePart(spec, formatOf(spec).encode(spec));
  const writes = [...part.writes, ...also];
  return { part: { ...part, writes }, specKey: taskKey(spec.id, "spec") };
}
