/** Adds sagas, their operators and their visitors to half of the worlds. */
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Act } from "../world/acts.ts";
import type { Cast, Incident, Plan, Step } from "../world/plan-data.ts";
import type { Operation, OperatorAct, Order } from "./operations.ts";
import { type Program, planProgram, SAGAS, type SagaInput, VARIANTS } from "./program.ts";
import { tagOf, type Visit } from "./visits.ts";

const WORLDS = 0.5;
/** The share of the other acts that such a world keeps, so that it costs about the same. */
const KEPT = 0.3;
const OPERATORS = ["operator0", "operator1"];
/** Above the numbers of all other orders. */
const FIRST_ORDER = 1_000;

/** The name of the limit that some calls give. */
export const GIVEN_LIMIT = "saga.given";

/** One id, under which sagas of one program are started again and again. */
interface Subject {
  readonly id: string;
  readonly name: string;
  readonly program: Program;
  readonly options: DelayOptions;
  /** The number of its last order. */
  n: number;
}

/** In some of the worlds, replaces most acts by sagas and operations on them. */
export function withSagas(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "sagas");
  if (!chance.happens(WORLDS)) return plan;
  const count = 2 + chance.below(3);
  const stories = Array.from({ length: count }, (_, at) => planStory(chance, plan, at)).flat();
  const steps = [...plan.steps.filter(() => chance.happens(KEPT)), ...stories];
  const operators = OPERATORS.map((name): Cast => ({ name, role: { kind: "producer" } }));
  const isDown = plan.incidents.length > 0 && chance.happens(0.5);
  return {
    ...plan,
    cast: [...plan.cast, ...operators],
    steps: steps.sort((one, other) => one.at - other.at),
    incidents: [...plan.incidents, ...(isDown ? planDowntime(chance, plan, stories) : [])],
  };
}

/** Whether a plan has sagas. */
export function hasSagas({ steps }: Plan): boolean {
  return steps.some(({ act }) => act.kind === "operate");
}

/** Kills all workers or all Beats just before an act. */
function planDowntime(chance: Chance, { cast }: Plan, steps: readonly Step[]): Incident[] {
  const leads = ({ role }: Cast) => role.kind === "beat" || (role.kind === "worker" && role.beat);
  const works = ({ role }: Cast) => role.kind === "worker";
  const at = Math.max(0, chance.pick(steps).at - chance.below(500));
  const ms = chance.between(2_000, 8_000);
  return cast
    .filter(chance.pick([leads, works]))
    .map(({ name }) => ({ at, kind: "kill", actor: name, ms }));
}

function planStory(chance: Chance, { cast, busyMs }: Plan, index: number): Step[] {
  const id = `g${index}`;
  const [queues = []] = cast.flatMap(({ role }) =>
    role.kind === "worker" ? [role.options.queues as readonly string[]] : [],
  );
  const options: DelayOptions = {
    queue: chance.pick(queues),
    tags: [tagOf(id)],
    retention: chance.pick([5_000, 20_000, 150_000]),
    ...(chance.happens(0.3) && { totalTimeout: 5_000 + chance.below(15_000) }),
    ...(chance.happens(0.2) && { unique: "saga" }),
  };
  const program = planProgram(chance);
  const subject = { id, name: chance.pick(SAGAS), program, options, n: FIRST_ORDER * (index + 1) };
  const operate = (at: number, operations: OperatorAct["operations"]): Step => {
    return { at, actor: chance.pick(OPERATORS), act: { kind: "operate", id, operations } };
  };
  let at = chance.between(100, busyMs * 0.2);
  const steps = [
    operate(at, [chance.pick([planEnqueue, planEnqueue, planStart])(chance, subject)]),
  ];
  for (const act of [planAsk(chance, id), { kind: "complete", id, back: 0 } as const]) {
    if (chance.happens(0.5)) steps.push({ at: at + 200, actor: chance.pick(cast).name, act });
  }
  for (;;) {
    at += chance.between(0, chance.pick([300, 2_000, 4_000]));
    if (at > busyMs * 0.95) return steps;
    if (chance.happens(0.6)) steps.push(operate(at, planOperations(chance, subject)));
    else steps.push({ at, actor: chance.pick(cast).name, act: planVisit(chance, id) });
  }
}

function planOperations(chance: Chance, subject: Subject): OperatorAct["operations"] {
  const cancel: Operation = { kind: "cancel", graceMs: chance.pick([0, 2_000]) };
  const remove: Operation = { kind: "remove" };
  const retry = () => planRetry(chance, subject);
  const start = () => planStart(chance, subject);
  const edit = (): Operation => ({ kind: "edit", ...planChange(chance, subject) });
  const signal = (): Operation => ({ kind: "signal", note: planNote(chance) });
  const resolve = (): Operation => ({
    kind: "resolve",
    ...(chance.happens(0.8) && { step: true }),
  });
  const operations = chance.pick<() => OperatorAct["operations"]>([
    () => [cancel, retry(), { kind: "why" }],
    () => [cancel, "end", retry()],
    () => [cancel, "end", retry(), chance.pick([() => cancel, edit, signal, start])()],
    () => [cancel, retry(), cancel, retry()],
    () => [cancel, start()],
    () => ["end", retry(), { kind: "why" }],
    () => ["end", resolve()],
    () => ["end", resolve(), { kind: "retry below" }, retry()],
    () => [{ kind: "retry below" }, "end", resolve(), retry()],
    () => ["end", start()],
    () => ["end", remove, chance.pick([retry, start, () => planEnqueue(chance, subject)])()],
    () => [start()],
    () => [start(), start()],
    () => [chance.pick([() => cancel, retry, edit, signal])()],
    () => [planEnqueue(chance, subject), edit()],
  ])();
  return operations.map((each) =>
    each !== "end" && chance.happens(each.kind === "remove" ? 0.3 : 0.05)
      ? { ...each, dies: true }
      : each,
  );
}

function planRetry(chance: Chance, subject: Subject): Operation {
  const how = chance.pick<() => object>([
    () => ({}),
    () => ({ from: chance.pick([0, chance.below(6)]) }),
    () => ({ from: chance.below(6) }),
    () => ({ rerun: chance.below(6) }),
    () => planChange(chance, subject),
    () => ({ input: planInput(chance, subject) }),
  ])();
  return { kind: "retry", ...how };
}

function planChange(
  chance: Chance,
  subject: Subject,
): Pick<Operation & { kind: "edit" }, "input" | "in"> {
  const input = { input: planInput(chance, subject) };
  const time = { in: chance.below(4_000) };
  return chance.pick([input, time, time, { ...input, ...time }]);
}

function planInput(chance: Chance, { program, n }: Subject): SagaInput {
  return { n, moves: [], ...program, variant: chance.below(VARIANTS) };
}

function planEnqueue(chance: Chance, subject: Subject): Operation {
  subject.n += 1;
  const options: Order["options"] = {
    ...subject.options,
    ...(chance.happens(0.25) && { in: chance.below(3_000) }),
    ...(chance.happens(0.15) && { limit: { across: GIVEN_LIMIT, running: 2, key: "given" } }),
  };
  return { kind: "enqueue", name: subject.name, input: planInput(chance, subject), options };
}

/** Such a call is no order: the id of its signal says whether it was carried out. */
function planStart(chance: Chance, subject: Subject): Operation {
  const { name, options } = subject;
  const input = { ...planInput(chance, subject), n: 0 };
  return { kind: "signal or start", name, input, options, note: planNote(chance) };
}

/** Signals have few ids, so that some are repeated. */
function planNote(chance: Chance): string {
  return `e${chance.below(8)}`;
}

function planAsk(chance: Chance, id: string): Visit {
  return { kind: "ask", id, note: `q${chance.below(8)}` };
}

function planVisit(chance: Chance, id: string): Act {
  if (chance.happens(0.04)) return { kind: "erase", id };
  return chance.pick<Visit>([
    planAsk(chance, id),
    planAsk(chance, id),
    { kind: "complete", id, back: chance.pick([0, 0, 1]) },
    { kind: "complete", id, back: 0 },
    { kind: "read", id },
  ]);
}
