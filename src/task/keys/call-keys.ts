/**
 * Builds and parses the keys about calls from tasks to agents. In the order of a call's life:
 *
 * - `expected/{agent}/{order}/{id}`: the task is pending or was just taken, and will call this
 *   agent.
 * - `call/{callee}/{order}/{id}`: the task waits because its agent is away or full. The keys of one
 *   callee form its *waitlist*.
 * - `accepted/{agent}/{id}`: the agent has accepted the call.
 * - `restart/{agent}/{id}`: the call ends its agent on purpose, as a reboot does.
 *
 * The *callee* is the agent's name, or a digest of labels if any agent with these labels will do.
 * `{order}` sorts tasks as a queue does: by priority, then by age, and with an `x` in front for
 * idle tasks, so that they come last.
 */

import { createHash } from "node:crypto";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import type { AgentChoice } from "./names.ts";
import { priorityTextOf, type ReadyPosition } from "./ready-keys.ts";

/** The first character of a callee that is a digest of labels. No agent's name contains it. */
const LABELS_MARKER = "@";
const DIGEST_LENGTH = 22;

/** The callee in the key of a call. */
export function calleeOf(choice: AgentChoice): string {
  if (typeof choice === "string") return choice;
  const sorted = Object.entries(choice.labels).sort(([a], [b]) => (a < b ? -1 : 1));
  const digest = createHash("sha256").update(JSON.stringify(sorted)).digest("base64url");
  return `${LABELS_MARKER}${digest.slice(0, DIGEST_LENGTH)}`;
}

/**
 * The key of a task in a waitlist: `call/{callee}/{order}{marker}/{id}`. `marker` is empty or one
 * character, and depends on the features that the task uses; see `TaskFormat.callKey`.
 */
export function callKey(
  choice: AgentChoice,
  at: ReadyPosition,
  id: string,
  marker: string,
): string {
  return `${PREFIX.call}${calleeOf(choice)}/${callOrder(at)}${marker}/${id}`;
}

/** The position of a task in the waitlist of its agent, as text that sorts. */
export function callOrder(at: ReadyPosition): string {
  return `${priorityTextOf(at)}${at.sequence}`;
}

/** The waitlist of a callee. Idle tasks, which begin with `x`, are included only if `idle`. */
export function callRange(callee: string, idle: boolean): KeyRange {
  const { start, end } = prefixRange(`${PREFIX.call}${callee}/`);
  return { start, end: idle ? end : `${start}x` };
}

/** `expected/{agent}/{order}/{id}`: a ready or running task that the agent has yet to accept. */
export function expectedKey({ callee, order, id }: WaitingCall): string {
  return `${PREFIX.expected}${callee}/${order}/${id}`;
}

/** The tasks that are on their way to an agent, in their order. */
export function expectedRange(agent: string): KeyRange {
  return prefixRange(`${PREFIX.expected}${agent}/`);
}

/** All tasks that wait for an agent. */
export const CALLS_RANGE: KeyRange = prefixRange(PREFIX.call);

/** All tasks that wait for an agent by its labels. */
export const LABEL_CALLS_RANGE: KeyRange = prefixRange(`${PREFIX.call}${LABELS_MARKER}`);

/** `restart/{agent}/{id}`: the task has stopped its agent, and is done when the agent is back. */
export function restartKey(agent: string, id: string): string {
  return `${PREFIX.restart}${agent}/${id}`;
}

/** The `restart/` keys of one agent, or of all agents. */
export function restartsRange(agent?: string): KeyRange {
  return prefixRange(agent === undefined ? PREFIX.restart : restartKey(agent, ""));
}

/** The id in a key of {@link restartKey}. */
export function taskOfRestart(key: string): string {
  return key.slice(key.indexOf("/", PREFIX.restart.length) + 1);
}

/** `accepted/{agent}/{id}`: the agent has accepted a call of the task; see `acceptances.ts`. */
export function acceptanceKey(agent: string, id: string): string {
  return `${PREFIX.accepted}${agent}/${id}`;
}

/** The calls that one agent has accepted, or all agents. */
export function acceptancesRange(agent?: string): KeyRange {
  return prefixRange(agent === undefined ? PREFIX.accepted : acceptanceKey(agent, ""));
}

/** The agent and the id in such a key; `undefined` for other keys. */
export function parseAcceptanceKey(key: string): { agent: string; id: string } | undefined {
  const match = /^accepted\/([^/]+)\/(.+)$/.exec(key);
  return match ? { agent: match[1] as string, id: match[2] as string } : undefined;
}

/** The parts of a key under `call/` or `expected/`; `undefined` for other keys. */
export function parseCallKey(key: string): WaitingCall | undefined {
  const [, callee, order = "", id = ""] = CALL_KEY.exec(key) ?? [];
  return callee === undefined ? undefined : { callee, order, id };
}

/** A task in the waitlist of an agent. */
export interface WaitingCall {
  readonly callee: string;
  /** See {@link callOrder}. */
  readonly order: string;
  readonly id: string;
}

/** Captures the callee, the order and the id. A marker may follow the order. */
const CALL_KEY = /^(?:call|expected)\/([^/]+)\/(x?\d[0-9A-Z]{26})[^/]?\/(.+)$/;
