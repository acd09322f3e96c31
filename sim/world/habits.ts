/**
 * What most tasks of one world have in common. A fault seldom meets a handler that does something
 * rare under a rare option, unless both are usual in its world.
 */
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import { chanceFor } from "../engine/chance.ts";
import { DECLARED, MOVES, type Move } from "./handlers.ts";
import type { Step } from "./plan-data.ts";

const TASKS = 0.6;
const LIMIT_WORLDS = 0.6;
const PAUSE_MS_MAX = 2_000;
const TIMEOUT_WORLDS = 0.35;
const RETRY_WORLDS = 0.3;
const REPORT_WORLDS = 0.3;
/** With many handlers that hang, a world would not come to rest in time. */
const USUAL_MOVES = MOVES.filter((move) => move !== "hang");
/** A timeout needs a handler that outlasts it, and so does a report that is written on its own. */
const SLOW_MOVES: readonly Move[] = ["dawdle", "ignore the signal", "ignore the signal"];
const RETRIES: readonly NonNullable<DelayOptions["retry"]>[] = [
  { attempts: 1 },
  { attempts: 3, backoff: "immediate" },
  { attempts: 3, backoff: "constant", delay: "1s" },
  { attempts: 4, backoff: "linear", delay: "300ms", jitter: "full" },
];

/** Ends each pause of a queue or limit soon, because faults find nothing in a world that waits. */
export function withShortPauses(seed: number, steps: readonly Step[]): readonly Step[] {
  const chance = chanceFor(seed, "pauses");
  const ends = steps.flatMap(({ actor, act, ...step }): Step[] => {
    const at = step.at + chance.between(0, PAUSE_MS_MAX);
    if (act.kind === "pause") return [{ at, actor, act: { ...act, kind: "resume" } }];
    if (act.kind !== "pause limit" || act.options.for !== undefined) return [];
    return [{ at, actor, act: { ...act, kind: "resume limit" } }];
  });
  return [...steps, ...ends].sort((one, other) => one.at - other.at);
}

/** Gives most tasks without steps the same two first moves, and the same options of a call. */
export function withHabits(seed: number, steps: readonly Step[]): readonly Step[] {
  const chance = chanceFor(seed, "habits");
  const timeout = chance.happens(TIMEOUT_WORLDS) && { timeout: { soft: 1_000, hard: 2_000 } };
  const retry = chance.happens(RETRY_WORLDS) && { retry: chance.pick(RETRIES) };
  const reports = chance.happens(REPORT_WORLDS) && ({ reports: true } as const);
  // A handler that outlives its attempt keeps its permit.
  const limit = timeout &&
    chance.happens(LIMIT_WORLDS) && { limit: { across: "slow", running: 4 } };
  const few = [
    chance.pick(timeout || reports ? SLOW_MOVES : USUAL_MOVES),
    chance.pick(USUAL_MOVES),
  ];
  return steps.map((step) => {
    const { act } = step;
    if (act.kind !== "enqueue" || act.name === "flow" || !chance.happens(TASKS)) return step;
    const moves = [chance.pick(few), ...act.input.moves.slice(1)];
    const input = { ...act.input, ...reports, moves };
    // A batch has one timeout for all its tasks.
    const options = {
      ...(act.name !== DECLARED && limit),
      ...act.options,
      ...retry,
      ...(act.name !== "batched" && timeout),
    };
    return { ...step, act: { ...act, input, options } };
  });
}
