/** The acts of a plan that have yet to happen. A race needs one of them at another moment. */
import type { CancelTimer } from "../../src/base/time/clock.ts";
import type { Chance } from "../engine/chance.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { type Act, planAct, type Uses } from "../world/acts.ts";
import { KINDS } from "../world/handlers.ts";
import type { Plan, Step } from "../world/plan-data.ts";
import type { Moment } from "./moments.ts";

/** The acts by which any user may change a task. */
const CHANGES: readonly Act["kind"][] = [
  "cancel",
  "cancel",
  "update",
  "retry",
  "signal",
  "signal",
  "remove",
  "take",
];

/** Those that reach a running handler. */
const WHILE_RUNNING: readonly Act["kind"][] = ["cancel", "signal"];

/** The acts by which any user may change a schedule. */
const SCHEDULE_CHANGES: readonly Act["kind"][] = [
  "pause schedule",
  "resume schedule",
  "edit schedule",
  "trigger",
];

/** How often a rival is a later step of the plan. Those are few, and must last. */
const PLANNED = 0.3;
/** How often a rival changes the task of a schedule instead of the schedule. */
const OF_A_RUN = 0.3;
/** How often a rival competes for a task's key instead of changing the task. */
const REPEATS = 0.5;
/** Above the numbers of all planned orders. */
const FIRST_ORDER = 1_000_000;
/** A rival resumes the schedule that it has paused, or few runs would follow. */
const PAUSE_MS = 2_500;
/** Time between the acts of one rival, in which the earlier one usually ends. */
const NEXT_ACT_MS = 10;

/** Performs the steps of a plan at their times, or earlier as rivals. */
export class Agenda {
  readonly #plan: Plan;
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly #perform: (step: Step) => void;
  /** The few changes that the rivals of this world make. */
  readonly #changes: readonly Act["kind"][];
  /** In the order of their times. */
  readonly #coming = new Map<Step, CancelTimer>();
  #orders = FIRST_ORDER;

  constructor(plan: Plan, scheduler: Scheduler, chance: Chance, perform: (step: Step) => void) {
    this.#plan = plan;
    this.#scheduler = scheduler;
    this.#chance = chance;
    this.#perform = perform;
    this.#changes = Array.from({ length: 3 }, () => chance.pick(CHANGES));
    for (const step of plan.steps) this.#schedule(step, step.at);
  }

  /**
   * Lets a user act at once on what a moment concerns. Returns whether one does. A second act may
   * take the first one back, which a guard that only compares values would miss.
   */
  rival(moment: Moment): boolean {
    const count = this.#chance.pick([1, 1, 2]);
    const planned = [...this.#coming.keys()]
      .filter(({ act }) => subjectsOf(act).some((subject) => moment.words.has(subject)))
      .slice(0, count);
    const fresh = Array.from({ length: count }, () => this.#changeOf(moment) ?? []).flat();
    const steps = planned.length > 0 && this.#chance.happens(PLANNED) ? planned : fresh;
    for (const [index, step] of steps.entries()) {
      this.#coming.get(step)?.();
      this.#schedule(step, index * NEXT_ACT_MS);
      const { act } = step;
      if (act.kind !== "pause schedule") continue;
      this.#schedule({ ...step, act: { ...act, kind: "resume schedule" } }, PAUSE_MS);
    }
    return steps.length > 0;
  }

  #schedule(step: Step, ms: number): void {
    const perform = () => {
      this.#coming.delete(step);
      this.#perform(step);
    };
    this.#coming.set(step, this.#scheduler.after(ms, perform));
  }

  #changeOf(moment: Moment): Step | undefined {
    const users = this.#plan.cast.filter(
      ({ name }) => !name.startsWith("operator") && !moment.process.startsWith(name),
    );
    const act =
      this.#scheduleChange(moment) ?? this.#repetition(moment) ?? this.#taskChange(moment);
    if (!act || users.length === 0) return undefined;
    return { at: 0, actor: this.#chance.pick(users).name, act };
  }

  #scheduleChange({ words, tasks }: Moment): Act | undefined {
    const schedules = this.#plan.steps.flatMap(({ act }) =>
      act.kind === "schedule" && words.has(act.name) ? act.name : [],
    );
    if (schedules.length === 0) return undefined;
    if (tasks.length > 0 && this.#chance.happens(OF_A_RUN)) return undefined;
    return this.#draw(SCHEDULE_CHANGES, { ids: [], schedules });
  }

  /** Another enqueue with the key of a task or claim that the moment concerns. */
  #repetition({ words }: Moment): Act | undefined {
    const enqueues = this.#plan.steps.flatMap(({ act }) =>
      act.kind === "enqueue" && KINDS.includes(act.name) && keysOf(act).length > 0 ? act : [],
    );
    const concerned = enqueues.filter(
      (act) =>
        words.has(act.options.id ?? "") ||
        (words.has(act.name) && keysOf(act).some((key) => words.has(key))),
    );
    if (concerned.length === 0 || !this.#chance.happens(REPEATS)) return undefined;
    const act = this.#chance.pick(concerned);
    const { id: _id, ...options } = act.options;
    this.#orders += 1;
    return { ...act, input: { ...act.input, n: this.#orders }, options };
  }

  /** Operators keep a diary of their tasks, so only their own acts may change those. */
  #taskChange({ kind, tasks }: Moment): Act | undefined {
    const isOperated = (id: string) =>
      this.#plan.steps.some(({ act }) => act.kind === "operate" && act.id === id);
    const ids = tasks.filter((id) => !isOperated(id));
    // A running task refuses most other changes.
    const kinds = kind === "handle" ? WHILE_RUNNING : this.#changes;
    return ids.length > 0 ? this.#draw(kinds, { ids, schedules: [] }) : undefined;
  }

  #draw(kinds: readonly Act["kind"][], { ids, schedules }: Pick<Uses, "ids" | "schedules">): Act {
    const queues = this.#plan.cast.flatMap(
      ({ role }) => (role.kind === "worker" && role.options.queues) || [],
    );
    for (;;) {
      const uses = { queues, crowd: 0, orders: 0, ids: [...ids], schedules: [...schedules] };
      const act = planAct(this.#chance, uses);
      if (kinds.includes(act.kind)) return act;
    }
  }
}

/** The keys by which an enqueue is combined with others. */
function keysOf({ options }: Act & { kind: "enqueue" }): string[] {
  return [options.unique, options.throttle, options.debounce]
    .map((claim) => Object(claim).key ?? claim)
    .filter((key) => typeof key === "string");
}

/** What an act changes: the names that keys of the store have too. */
function subjectsOf(act: Act): readonly string[] {
  if (act.kind === "wait") return [];
  if (act.kind === "enqueue") return [act.options.id ?? [], keysOf(act)].flat();
  const { id, queue, limit, name } = Object(act);
  return [id ?? queue ?? limit ?? name].filter((subject) => typeof subject === "string");
}
