/** Q2: no enqueue and no `signalOrStart` reaches the task of another tenant. */
import type { SpecRecord } from "../../src/task/records/records.ts";
import type { Journal } from "./journal.ts";
import type { Call } from "./tasks.ts";

/** Judges the events of a journal. */
export function checkTenants(journal: Journal): void {
  const reaches = (call: Call, seen: readonly SpecRecord[]) => {
    const [task] = seen;
    if (!call.name || !task || !seen.every((spec) => isForeign(call, spec))) return;
    journal.fail("Q2", call, `it is for ${call.tenant}, and reaches ${task.id} of ${task.tags}`);
  };
  const joins = (call: Call, id: string) => {
    if (call.effects.size > 0) return;
    // It may have joined a deposit of its own tenant, which is no task yet.
    const isOwn = (each: Call) => each.id === id && each.tenant === call.tenant;
    const waits = (each: Call) => each.isDeposit === true && each.effects.size === 0;
    if (call.tx && journal.calls.some((each) => isOwn(each) && waits(each))) return;
    const specs = journal.versionsFor(call, id).map(({ spec }) => spec);
    reaches(call, specs);
  };
  journal.events.on("effect", ({ call, before }) => reaches(call, before ? [before] : []));
  journal.events.on("consume", (call, isDropped) => {
    if (!isDropped) joins(call, journal.taskOf(call.id));
  });
  journal.events.on("answer", (call, answer) => {
    if ("task" in answer && !call.isDeposit) joins(call, answer.task);
  });
}

/**
 * Unless the task has the tags of its definition, the call needs tags, and somebody must know that
 * the type has some: the caller, or the store. A request is judged as if it had.
 */
function isForeign(call: Call, { tags, definedTags }: SpecRecord): boolean {
  if (!tags || tags.includes(call.tenant)) return false;
  const isKnown = call.hasType || call.isRequest || call.began.isPublished;
  return definedTags !== undefined || (call.tags !== undefined && isKnown);
}
