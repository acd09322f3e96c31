/**
 * The state of a call, at its agent and as its worker knows it.
 *
 * ```
 * offered → waiting → admitted → begun → rebooting → ended
 *     └────────┴─────────┴→ refused
 * ```
 *
 * The agent reports each state that it enters, and `begun` before the method runs. Only a refused
 * call is certain not to begin, and its last status says so. A worker that has heard neither
 * assumes that the method has begun, unless the call is recorded: then its record decides.
 * `test/system/protocols/call-model.ts` explores these functions.
 */
import type { AcceptedMessage, CallEvent } from "./protocol.ts";

/**
 * - `offered`: it was sent, and the agent has not answered.
 * - `waiting`: for the end of an older call.
 * - `admitted`: it has a slot, and has yet to pass the waitlist and be recorded.
 * - `begun`: the method runs.
 * - `rebooting`: the method has announced that it ends the agent.
 * - `ended`: the method has begun, or may have, and nothing more will be heard of it.
 * - `refused`: the method has not begun, and never will.
 */
export type CallState =
  "offered" | "waiting" | "admitted" | "begun" | "rebooting" | "ended" | "refused";

/** What can happen to a call. */
export type CallChange = "wait" | "admit" | "begin" | "announce" | "end" | "refuse";

/** A worker misses messages when a stream breaks, so states may be skipped. */
const STARTS = { begin: "begun", announce: "rebooting", end: "ended", refuse: "refused" } as const;

const NEXT: Readonly<Record<CallState, Partial<Record<CallChange, CallState>>>> = {
  offered: { wait: "waiting", admit: "admitted", ...STARTS },
  waiting: { admit: "admitted", ...STARTS },
  admitted: STARTS,
  begun: { announce: "rebooting", end: "ended", refuse: "ended" },
  rebooting: { end: "ended", refuse: "ended" },
  ended: {},
  refused: {},
};

/** The only way to change a call's state. A change that does not apply leaves it as it is. */
export function nextState(state: CallState, change: CallChange): CallState {
  return NEXT[state][change] ?? state;
}

/** Whether the method has begun. */
export function isBegun(state: CallState): boolean {
  return state === "begun" || state === "rebooting" || state === "ended";
}

/** What an agent sends when a call enters a state, and to a caller that attaches in it. */
export function reportOf(state: CallState): AcceptedMessage | undefined {
  if (state === "waiting") return { waits: true };
  return isBegun(state) ? { endsAgent: state === "rebooting" } : undefined;
}

/** What a message from the agent says of the method's start. */
export function changeOfEvent(message: CallEvent, state: CallState): CallChange {
  // compat(api): an agent of 0.4.0 also sends a failure for a waiting call that is cancelled.
  if (message.event === "failure" && state === "waiting") return "wait";
  if (message.event !== "accepted") return "begin";
  const { waits, endsAgent } = message.accepted;
  return waits ? "wait" : endsAgent ? "announce" : "begin";
}

/**
 * What the status at the end of a stream says. compat(api): agents written for 0.4.0 never send
 * `notBegun`. They refuse a call before any other message, but send `AGENT_GONE` for running
 * methods too.
 */
export function changeOfStatus(
  { code, notBegun }: { readonly code: string | undefined; readonly notBegun: boolean },
  state: CallState,
): CallChange {
  return notBegun || (state === "offered" && code !== "AGENT_GONE") ? "refuse" : "end";
}
