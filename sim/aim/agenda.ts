/** The acts of a plan that have yet to happen. A race needs one of them at another moment. */
import type { CancelTimer } from "../../src/base/time/clock.ts";
import type { Chance } from "../engine/chance.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { type Act, planAct } from "../world/acts.ts";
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

/** The same for a schedule. */
const SCHEDULE_CHANGES: readonly Act["kind"][] = [
  "pause schedule",
  "resume schedule",
  "edit schedule",
];

/** How often a rival is a later step of the plan. Those are few, and must last. */
const PLANNED = 0.3;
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

  /** Operators keep a diary of their tasks, so only their own acts may change those. */
  #changeOf({ tasks, process, words }: Moment): Step | undefined {
    const { steps, cast } = this.#plan;
    const isOperated = (id: string) =>
      steps.some(({ act }) => act.kind === "operate" && act.id === id);
    const ids = tasks.filter((id) => !isOperated(id));
    const users = cast.filter(
      ({ name }) => !name.startsWith("operator") && !process.startsWith(name),
    );
    if (ids.length === 0 || users.length === 0) return undefined;
    const queues = cast.flatMap(
      ({ role }) => (role.kind === "worker" && role.options.queues) || [],
    );
    const schedules = steps.flatMap(({ act }) =>
      act.kind === "schedule" && words.has(act.name) ? act.name : [],
    );
    const kinds = schedules.length > 0 ? SCHEDULE_CHANGES : this.#changes;
    for (;;) {
      const uses = { queues, crowd: 0, orders: 0, ids: [...ids], schedules: [...schedules] };
      const act = planAct(this.#chance, uses);
      if (kinds.includes(act.kind)) return { at: 0, actor: this.#chance.pick(users).name, act };
    }
  }
}

/** What an act changes: the names that keys of the store have too. */
function subjectsOf(act: Act): readonly string[] {
  if (act.kind === "wait") return [];
  if (act.kind === "enqueue") {
    const { id, unique, throttle, debounce } = act.options;
    const claims = [unique, throttle, debounce].map((claim) => Object(claim).key ?? claim);
    return [id, ...claims].filter((subject) => typeof subject === "string");
  }
  const { id, queue, limit, name } = Object(act);
  return [id ?? queue ?? limit ?? name].filter((subject) => typeof subject === "string");
}
