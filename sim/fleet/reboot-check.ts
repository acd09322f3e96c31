/** Checks that a reboot cuts off no other method: A23. */
import type { Journal, MethodRun } from "./journal.ts";
import { rebootsNode } from "./tasks.ts";

/** Call this when `endsAgent` has returned to a reboot that does not interrupt. */
export function checkAlone(journal: Journal, reboot: MethodRun): void {
  for (const { id, kind, life, end, signal } of journal.runs) {
    if (life !== reboot.life || end || signal.aborted || rebootsNode(kind)) continue;
    journal.fail("A23", reboot.id, `it reboots ${reboot.node}, which still runs ${id}`);
  }
}
