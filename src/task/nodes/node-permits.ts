/**
 * Lists the *permits* (slots of a limit) that nodes hold, and words the advice on freeing them.
 *
 * A task normally frees its permits when it ends. But its call to an agent may still be running
 * then, or may have shut down a node that has not come back. The permit then stays taken on behalf
 * of that node, and a *hold* record under `held/` says so (`broker/limits/held-permits.ts`). A hold
 * does not name the node, so this file matches it with the records of accepted calls
 * (`Acceptance`).
 */
import { listAll } from "../../coordination/follower.ts";
import type { Revision, Store } from "../../store/store.ts";
import { keyText } from "../keys/key-text.ts";
import { heldRange, parsePermitKey } from "../keys/limit-keys.ts";
import { readOr } from "../read/task-reader.ts";
import type { HoldRecord } from "../records/limit-record.ts";
import { decodeHold } from "../records/limit-record.ts";
import { type Acceptance, hasLeftNodeDown, isUnderWay, listAcceptances } from "./acceptances.ts";

/** The record of a held permit, as of the revision of its last write. */
export interface PermitHold {
  readonly record: HoldRecord;
  readonly revision: Revision;
}

/** A permit that has passed from a task to a node. */
export interface NodePermit {
  readonly node: string;
  readonly limit: string;
  /** The key of the limit, if it has keys. */
  readonly key: string | undefined;
  /** The task or workflow that had the permit. */
  readonly task: string;
  /** True if the node did not come back in time; false while its call is still open. */
  readonly overdue: boolean;
}

/** The holds of the tasks whose ids begin with `prefix`. */
export async function listHolds(store: Store, prefix = ""): Promise<PermitHold[]> {
  const { entries } = await listAll(store, heldRange(prefix));
  return entries.flatMap((entry) => {
    const record = readOr(entry, decodeHold);
    return record ? [{ record, revision: entry.modRevision }] : [];
  });
}

/**
 * Whether this call keeps the hold's permit taken. All of these must be true:
 *
 * - The call is from the task that had the permit or, if the hold has `steps`, from one of its
 *   steps.
 * - The call's attempt began while the task had the permit. Attempts after the hold was written
 *   count only if a manual retry has `inherited` the permit.
 * - The call is still running, or has left its node down.
 */
export function callHolds(call: Acceptance, { record, revision }: PermitHold): boolean {
  const { fence } = call.record;
  const isFromHolder =
    call.id === record.id || (record.steps && call.id.startsWith(`${record.id}/`));
  const isUnderPermit = fence >= record.since && (fence <= revision || record.inherited);
  return Boolean(isFromHolder && isUnderPermit) && (isUnderWay(call) || hasLeftNodeDown(call));
}

/** The permits that one node holds, or all nodes. Several nodes may hold a workflow's permit. */
export async function listNodePermits(store: Store, node?: string): Promise<NodePermit[]> {
  const holds = await listHolds(store);
  if (holds.length === 0) return [];
  const calls = await listAcceptances(store, node);
  return holds.flatMap((hold) => {
    const { name = "", key } = parsePermitKey(hold.record.permit) ?? {};
    const permit = { limit: name, key: key ? keyText(key) : undefined, task: hold.record.id };
    const holding = calls.filter((call) => callHolds(call, hold));
    return [...new Set(holding.map(({ agent }) => agent))].map((agent) => ({
      node: agent,
      ...permit,
      overdue: holding.some((call) => call.agent === agent && hasLeftNodeDown(call)),
    }));
  });
}

/** The two ways to free the permits of a node that is down. */
export function downNodeAdvice(node: string): string {
  return `Start its agent again. ${forgetAdvice(node)}`;
}

/** Says which node holds a permit, and how it is freed. */
export function nodePermitText({ node, task, overdue }: NodePermit): string {
  const holds = `Node ${node} holds the permit of ${task}`;
  if (overdue) return `${holds}, because it did not come back. ${downNodeAdvice(node)}`;
  return `${holds} until its method has ended or it is back from its reboot. ${forgetAdvice(node)}`;
}

function forgetAdvice(node: string): string {
  return (
    "Forgetting the node cancels all its tasks, which can fail their workflows and run their " +
    `undos. Forget it only if it is gone for good. To see its tasks, run: etask agents get ${node}`
  );
}
