/** Q4: a complete erasure leaves none of the tenant's earlier requests, nor their tasks. */
import { callIn, isCommitted, type Journal } from "./journal.ts";
import type { Call } from "./tasks.ts";

/** Judges the events of a journal. */
export function checkErased(journal: Journal): void {
  journal.events.on("effect", ({ call, task }) => {
    if (call.isErased) journal.fail("Q4", call, `it changes ${task} after its tenant's erasure`);
  });
}

/** Notes that an erasure begins. Returns what to call if it reports that it is complete. */
export function beginErasure(journal: Journal, tenant: string): () => void {
  journal.erased.add(tenant);
  const earlier = journal.calls.filter(
    (call) => isCommitted(call.tx) && isOf(journal, call, tenant),
  );
  const waited = new Set(journal.waiting());
  return () => {
    for (const call of earlier) {
      call.isErased = true;
      if (call.isRequest && !call.isConsumed) {
        journal.fail("Q4", call, `its request waits after the erasure of ${tenant}`);
      }
      // A signal that was refused before the erasure may have been for an older task.
      const left = call.name || waited.has(call) ? taskLeftBy(journal, call) : undefined;
      if (left) journal.fail("Q4", call, `its task ${left} is left after the erasure of ${tenant}`);
    }
  };
}

/** Whether the store can know that a call is a tenant's. A signal belongs to its task. */
function isOf(journal: Journal, call: Call, tenant: string): boolean {
  if (call.isRefused || call.op === "cancel") return false;
  const tags = call.name ? call.tags : journal.specOf(call.id)?.tags;
  return tags?.includes(tenant) === true;
}

function taskLeftBy(journal: Journal, { effects, number }: Call): string | undefined {
  const task = effects.get("refusal") ?? effects.get("input");
  const spec = journal.history.tasks.get(task ?? "")?.spec;
  return spec && (spec.name === "etask.request" || callIn(spec.input) === number)
    ? task
    : undefined;
}
