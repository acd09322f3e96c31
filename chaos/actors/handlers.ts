import { defineFlows, type Hears } from "../../sim/world/flows.ts";
import {
  type Around,
  type Input,
  kindsOf,
  type Move,
  make,
  type Origin,
  type Pace,
} from "../../sim/world/handlers.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { BaseTask, RegisteredTask } from "../../src/task/define/task.ts";
import { defineRemote } from "./agents.ts";
import { defineCall } from "./calls.ts";
import type { Journal } from "./journal.ts";

const PACE: Pace = { work: 200, dawdle: 1_500, deaf: 2_500, late: 2_500, hang: 8_000 };

/**
 * The tasks that every process of a run knows, with the same names as in the simulation. Before and
 * after each move of a handler, the journal records the move and the attempt.
 */
export function defineTasks(
  process: string,
  clock: Clock,
  effects: Journal | undefined,
  service?: string,
): RegisteredTask[] {
  const around = aroundFor(process, clock, effects);
  const hears: Hears = (key, fence) => (what) => effects?.write({ kind: "told", key, fence, what });
  const plain = kindsOf((input, ctx) =>
    around(input, ctx, () => make(moveOf(input, ctx), ctx, clock, PACE)),
  );
  const calls = service === undefined ? [] : [defineCall(process, service, clock, around)];
  const flows = defineFlows(clock, around, hears, plain as BaseTask[]);
  return [
    ...plain,
    ...calls,
    defineRemote(around, "remote"),
    defineRemote(around, "format"),
    ...flows,
  ];
}

/** Records the start and the end of each handler of a process. */
export function aroundFor(process: string, clock: Clock, effects: Journal | undefined): Around {
  return async (_input, { id, attempt, fence }, work) => {
    const startedAt = clock.monotonic();
    const begun = { id, attempt, fence, process, startedAt };
    effects?.write({ kind: "run", at: startedAt, wall: Date.now(), run: begun });
    let result: string | undefined;
    try {
      const outcome = (await work()) ?? ({ fence, attempt } satisfies Origin);
      result = JSON.stringify(outcome);
      return outcome;
    } finally {
      const ended = { at: clock.monotonic(), id, fence };
      effects?.write({ kind: "ran", ...ended, ...(result === undefined ? {} : { result }) });
    }
  };
}

/** A snoozed attempt keeps its number. So that it ends, every second one does not snooze again. */
function moveOf({ moves }: Input, { attempt, fence }: TaskContext): Move {
  const move = moves[attempt - 1] ?? "succeed";
  return move === "snooze" && fence % 2 !== 0 ? "succeed" : move;
}
