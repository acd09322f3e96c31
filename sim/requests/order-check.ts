/** Q3: what has committed comes first. A call that cannot see to that fails and writes nothing. */
import { isEtaskError } from "../../src/base/errors.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import { type Answer, type Journal, nameOf } from "./journal.ts";
import type { Call } from "./tasks.ts";

/** What may keep a call from carrying out requests. */
export interface Hindrances {
  /** Whether the store, the network or processes had faults at some time from `at` until now. */
  hadFaultSince(at: number): boolean;
  /** Whether a tenant's key was unavailable at some time from `at` until now. */
  lackedKeySince(at: number): boolean;
}

/** Judges the events of a journal. */
export function checkOrder(journal: Journal, world: Hindrances): void {
  const isHindered = ({ began }: Call) =>
    world.hadFaultSince(began.at) || world.lackedKeySince(began.at);
  const comesNow = (call: Call, task: string, how: string) => {
    const first = call.earlier.find(
      (each) => !each.isConsumed && precedes(journal, each, call, task),
    );
    // It may have seen the request carried out in a history that is lost.
    if (!first || (!call.isRequest && call.isKept?.() === false)) return;
    if (goesAhead(call) && isHindered(call)) journal.count(`${call.op} goes ahead`);
    else journal.fail("Q3", call, `${how} while the request of ${nameOf(first)} waits`);
  };
  journal.events.on("effect", ({ call, task }) => {
    if (call.isRefused) journal.fail("Q3", call, `it has failed, but changes ${task}`);
    comesNow(call, task, "it takes effect");
  });
  journal.events.on("consume", (call, isDropped) => {
    if (!isDropped) comesNow(call, journal.taskOf(call.id), "it is carried out");
  });
  journal.events.on("answer", (call, answer) => {
    const code = codeOf(answer);
    if (code === undefined) journal.fail("I15", call, `it threw ${Object(answer).error?.stack}`);
    if (call.isRefused && call.effects.size > 0) {
      journal.fail("Q3", call, `it fails with ${code}, but has taken effect`);
    }
    if (call.tx || code === "DECODE_FAILED") return;
    journal.count(`direct ${call.op}: ${code}`);
    if ("task" in answer) comesNow(call, answer.task, "it returns");
    else if (!(answer.error instanceof StoreError)) comesNow(call, "", `it fails with ${code}`);
    else if (goesAhead(call) ? !world.hadFaultSince(call.began.at) : !isHindered(call)) {
      journal.fail("Q3", call, `it fails without need: ${answer.error.message}`);
    }
  });
}

function goesAhead({ op, tx }: Call): boolean {
  return !tx && (op === "cancel" || op === "remove");
}

function codeOf(answer: Answer): string | undefined {
  if ("task" in answer) return "done";
  return isEtaskError(answer.error) ? answer.error.code : undefined;
}

/** Whether a request has the id or the key of a call, or cancels the task that the call joins. */
function precedes(journal: Journal, request: Call, call: Call, task: string): boolean {
  const hasKey = request.key !== undefined && !request.isInvalid && !call.isInvalid;
  if (hasKey && request.key === call.key) return true;
  if (request.op === "cancel" && journal.taskOf(request.id) === task) return true;
  return call.id !== undefined && request.id === call.id;
}
