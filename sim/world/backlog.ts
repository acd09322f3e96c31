/**
 * A backlog of all kinds of tasks in one queue, for few slots. Order, round-robin and limits show
 * only while many tasks wait.
 */
import { type Chance, chanceFor } from "../engine/chance.ts";
import { NO_FAULTS } from "../network/faults.ts";
import type { Move } from "./handlers.ts";
import type { Cast, Incident, Plan, Step } from "./plan-data.ts";
import { EXTRAS, FLOODS, KEYED_LIMIT, type Scene, VICTIM } from "./scenes.ts";

/** The share of the plan's other acts that stay. */
const KEPT = 0.3;
/** Above the numbers of all other orders. */
const FIRST_ORDER = 10_000;
/** Operators make one call at a time, so they do nothing else. */
const OPERATOR: Cast = { name: "operator", role: { kind: "producer" } };
/** Longer than a producer repeats a request. */
const DEAF_MS = 13_000;

/** The share of the backlogs that are there before their workers. */
const LATE_WORKERS = 1 / 3;

/** Adds a backlog to a plan, in place of most of its other acts. */
export function withBacklog(plan: Plan, { hasFaults }: { readonly hasFaults: boolean }): Plan {
  return withLateWorkers(withScenes(plan, hasFaults));
}

/**
 * Short pages make a backlog seem so large that these workers read only the keys of its subqueues.
 */
function withLateWorkers(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "late workers");
  if (!chance.happens(LATE_WORKERS)) return plan;
  const keyed = plan.steps.find(({ act }) => JSON.stringify(act).includes(KEYED_LIMIT));
  const start = () => (keyed?.at ?? 0) + chance.between(500, 2_000);
  const cast = plan.cast.map((each) =>
    each.role.kind === "worker" ? { ...each, from: start() } : each,
  );
  return { ...plan, cast, subqueuesPage: chance.pick([1, 2, 4]) };
}

function withScenes(plan: Plan, hasFaults: boolean): Plan {
  const chance = chanceFor(plan.seed, "backlog");
  const cast = [...fewSlots(chance, plan.cast), ...(hasFaults ? [OPERATOR] : [])];
  const names = cast.map(({ name }) => name);
  const users = names.filter((name) => !name.startsWith(OPERATOR.name));
  let n = FIRST_ORDER;
  const input = (...moves: Move[]) => ({ n: ++n, moves });
  const play = (scene: Scene, from = chance.between(300, plan.busyMs * 0.5)) =>
    scene(chance, input).map(([ms, act]): Step => {
      const actor = act.kind === "operate" ? OPERATOR.name : chance.pick(users);
      return { at: from + ms, actor, act };
    });
  const scenes = [...FLOODS, ...EXTRAS.filter(() => chance.happens(0.6))];
  const kept = plan.steps.filter(
    ({ actor, act }) => names.includes(actor) && (act.kind === "operate" || chance.happens(KEPT)),
  );
  const steps = [...kept, ...scenes.flatMap((scene) => play(scene))];
  if (!hasFaults) return { ...plan, cast, steps: steps.sort(byTime) };

  // By chance alone, few faults hit work that is under way. Many of them also hide each other.
  const from = chance.between(300, plan.busyMs * 0.5);
  const aimed = [...lostWorkers(chance, cast, from), ...unansweredList(chance, steps)];
  const { rates, incidents } = chance.happens(0.5) ? plan : { rates: NO_FAULTS, incidents: [] };
  return {
    ...plan,
    cast,
    rates,
    steps: [...steps, ...play(VICTIM, from)].sort(byTime),
    incidents: [...incidents, ...aimed].sort(byTime),
  };
}

function byTime(one: { readonly at: number }, other: { readonly at: number }): number {
  return one.at - other.at;
}

function lostWorkers(chance: Chance, cast: readonly Cast[], from: number): Incident[] {
  const workers = cast.filter(({ role }) => role.kind === "worker");
  return workers.slice(0, chance.pick([1, workers.length])).map(({ name }) => {
    const kind = chance.pick(["kill", "kill", "restart", "pause", "cut off"] as const);
    const ms = kind === "kill" || kind === "restart" ? 300 : 6_000;
    return { at: from + chance.between(500, 3_000), kind, actor: name, ms };
  });
}

function unansweredList(chance: Chance, steps: readonly Step[]): Incident[] {
  const lists = steps.filter(
    ({ act, actor }) => act.kind === "enqueue many" && actor.startsWith("producer"),
  );
  if (lists.length === 0 || chance.happens(0.6)) return [];
  const { at, actor } = chance.pick(lists);
  return [{ at, kind: "deafen", actor, ms: DEAF_MS }];
}

/** The order of a single worker is exact, so half of the worlds have no other. */
function fewSlots(chance: Chance, cast: readonly Cast[]): Cast[] {
  const workers = cast.filter(({ role }) => role.kind === "worker").slice(0, chance.pick([1, 3]));
  return cast.flatMap((each): Cast[] => {
    const { role } = each;
    if (role.kind !== "worker") return [each];
    if (!workers.includes(each)) return [];
    const concurrency = chance.pick(workers.length === 1 ? [2, 3, 4] : [1, 2]);
    return [{ ...each, role: { ...role, options: { ...role.options, concurrency } } }];
  });
}
