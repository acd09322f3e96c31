/** The acts of a plan that have yet to happen. A race needs one of them at another moment. */
import type { CancelTimer } from "../../src/base/time/clock.ts";
import type { Chance } from "../engine/chance.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { type Act, planAct } from "../world/acts.ts";
import type { Plan, Step } from "../world/plan-data.ts";
import type { Moment } from "./moments.ts";

/** The acts by which any user may change a task. */
const CHANGES: readonly Act["kind"][] = ["cancel", "update", "retry", "signal", "remove", "take"];

/** Performs the steps of a plan at their times, or earlier as rivals. */
export class Agenda {
  readonly #plan: Plan;
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly #perform: (step: Step) => void;
  /** In the order of their times. */
  readonly #coming = new Map<Step, CancelTimer>();

  constructor(plan: Plan, scheduler: Scheduler, chance: Chance, perform: (step: Step) => void) {
    this.#plan = plan;
    this.#scheduler = scheduler;
    this.#chance = chance;
    this.#perform = perform;
    for (const step of plan.steps) this.#schedule(step, step.at);
  }

  /** Lets a user act at once on what a moment concerns. Returns whether one does. */
  rival(moment: Moment): boolean {
    const planned = [...this.#coming.keys()].find(({ act }) =>
      subjectsOf(act).some((subject) => moment.words.has(subject)),
    );
    const fresh = this.#changeOf(moment);
    const step = planned && (!fresh || this.#chance.happens(0.5)) ? planned : fresh;
    if (!step) return false;
    this.#coming.get(step)?.();
    this.#schedule(step, 0);
    return true;
  }

  #schedule(step: Step, ms: number): void {
    const perform = () => {
      this.#coming.delete(step);
      this.#perform(step);
    };
    this.#coming.set(step, this.#scheduler.after(ms, perform));
  }

  /** Operators keep a diary of their tasks, so only their own acts may change those. */
  #changeOf({ tasks, process }: Moment): Step | undefined {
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
    for (;;) {
      const uses = { queues, crowd: 0, orders: 0, ids: [...ids], schedules: [] };
      const act = planAct(this.#chance, uses);
      if (CHANGES.includes(act.kind)) return { at: 0, actor: this.#chance.pick(users).name, act };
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
