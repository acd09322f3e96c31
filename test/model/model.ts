/** The rules of docs/guides/workflow-rules.md as a simulation, without a store or a worker. */

import { AsyncLocalStorage } from "node:async_hooks";
import { isDeepStrictEqual } from "node:util";
import { type Branches, type Ctx, type Ending, names } from "./api.ts";
import { causes, errorOf, forget, inputsOfMap } from "./model-retry.ts";
import {
  ANYWHERE,
  type Handler,
  type Lose,
  type Outcome,
  outcomeOf,
  runMap,
  runTries,
  type Task,
} from "./model-work.ts";
import { type Fact, type Letter, Scope, type Simulation, Step } from "./simulation.ts";

const scopes = new AsyncLocalStorage<Scope>();
const coded = (code: string, cause?: unknown) =>
  Object.assign(new Error(code, { cause }), { code });

/** One workflow. Its facts outlive a call of its handler; its steps do not. */
export class Workflow {
  ending: Ending | undefined;
  readonly #sim: Simulation;
  readonly #facts = new Map<string, Fact>();
  readonly #mail: Letter[] = [];
  readonly #ids = new Set<string>();
  readonly #running = new Map<AbortSignal, Lose>();
  #steps: Step[] = [];
  #cancelled = false;
  #now = 0;
  /** The failures that the handler is responding to. The end of a race only adds to them. */
  #turn: readonly unknown[] = [];
  #onEnd: (ending: Ending) => void = () => {};

  constructor(sim: Simulation) {
    this.#sim = sim;
    sim.workflows.push(this);
  }

  /** Calls the handler: for the first time, or as a manual retry. */
  start(handler: Handler, onEnd: (ending: Ending) => void = () => {}): void {
    if (this.ending) forget([...this.#facts.values()], this.ending);
    [this.ending, this.#cancelled, this.#steps, this.#onEnd] = [undefined, false, [], onEnd];
    const steps = this.#steps;
    this.#sim.whenUp(async () => {
      // A child that is stopped in the moment in which it starts may have begun, or not.
      if (this.ending) this.#sim.agenda.ambiguous = true;
      if (this.ending) return;
      [this.#now, this.#turn] = [this.#sim.agenda.now, []];
      const outcome = await scopes.run(new Scope(), () => outcomeOf(() => handler(this.#ctx())));
      if (steps !== this.#steps) return;
      if ("value" in outcome) this.#end({ state: "succeeded", ...outcome });
      else this.#end(this.#cancelled ? { state: "cancelled" } : { state: "failed", ...outcome });
    });
  }

  /** Rule 4: an id counts once for each name. */
  signal(name: string, value: unknown, id?: string): void {
    if (this.ending || (id !== undefined && this.#ids.has(`${name} ${id}`))) return;
    if (id !== undefined) this.#ids.add(`${name} ${id}`);
    this.#mail.push({ name, value, stamp: this.#sim.stamp(), at: this.#sim.agenda.now });
  }

  /** Rule 8: all is told to stop, and the handler is told nothing. */
  cancel(): void {
    this.#cancelled = true;
    for (const step of this.#steps) this.#stop(step);
  }

  /** The worker dies: returns what begins the running functions again on the next one. */
  loseWorker(): (() => void)[] {
    return [...this.#running.values()].map((lose) => lose());
  }

  get hasEvent(): boolean {
    return !this.ending && this.#steps.some((step) => this.#event(step).length > 0);
  }

  /** Rule 3: delivers the one event that is next, if there is any. */
  deliverOne(): boolean {
    if (this.ending) return false;
    const [next] = this.#steps.flatMap((step) => this.#event(step)).sort((a, b) => a.rank - b.rank);
    if (next === undefined) {
      if (!this.#cancelled || this.#running.size > 0) return false;
      this.#end({ state: "cancelled" });
      return true;
    }
    const { step, letter } = next;
    const { fact } = step;
    if (letter) {
      // Rule 4: delivering a signal consumes it.
      this.#mail.splice(this.#mail.indexOf(letter), 1);
      Object.assign(fact, { outcome: { value: letter.value }, at: letter.at });
      step.stop.abort();
    }
    fact.place ??= this.#sim.stamp();
    this.#now = Math.max(this.#now, fact.at ?? 0);
    this.#turn = [...(step.kind === "race" ? this.#turn : []), ...causes(errorOf(fact))];
    step.deliver();
    return true;
  }

  /** Rule 1: the history comes first. Then the winner of a race, then the rest by their stamps. */
  #event(step: Step): { step: Step; rank: number; letter?: Letter }[] {
    const { fact, kind } = step;
    if (!step.open || (this.#cancelled && kind !== "function" && kind !== "race")) return [];
    if (fact.place !== undefined) return [{ step, rank: fact.place - 2e9 }];
    if (step.scope.lost) return [];
    const rank = fact.outcome ? (fact.stamp ?? 0) - (kind === "race" ? 1e9 : 0) : undefined;
    // Rule 4: of waits with the same rank the oldest stays first, because sorting is stable.
    const letter = step.resting ? undefined : this.#mail.find(({ name }) => name === step.signal);
    if (letter && (rank === undefined || letter.stamp < rank)) {
      return [{ step, rank: letter.stamp, letter }];
    }
    return rank === undefined ? [] : [{ step, rank }];
  }

  #end(ending: Ending): void {
    if (this.ending) return;
    this.ending = ending;
    for (const step of this.#steps) this.#stop(step);
    this.#onEnd(ending);
  }

  #stop(step: Step): void {
    const { agenda } = this.#sim;
    const works = step.kind === "function" || step.kind === "task";
    if (works && !step.fact.outcome && !step.stop.signal.aborted) agenda.needsQuiet(agenda.delay);
    step.stop.abort();
  }

  /** Rule 2: a step exists from its request, and one that has ended does not begin again. */
  #request(kind: Step["kind"], name: string, begin: (step: Step) => void): Step {
    const scope = scopes.getStore() as Scope;
    const fact: Fact = this.#facts.get(name) ?? { results: new Map(), after: this.#turn };
    const step = new Step(kind, fact, scope);
    names.set(step.promise, name);
    if (scope.closed) return step.fail(coded("SCOPE_CLOSED"));
    if (this.ending) return step;
    this.#steps.push(step);
    // Rule 8: after a cancel it never begins, but a race can still close its scope.
    if (this.#cancelled && kind !== "race") {
      step.stop.abort();
      return step;
    }
    this.#facts.set(name, fact);
    // Rule 6: a retry does not start a loser again.
    if (!fact.outcome && !scope.lost && !fact.lostIn) begin(step);
    return step;
  }

  #record(step: Step, outcome: Outcome, at = this.#sim.agenda.now): void {
    if (!step.open || this.ending || step.fact.outcome) return;
    const wraps = "error" in outcome && step.kind !== "race" && !step.passesOn(outcome.error);
    step.fact.outcome = wraps ? { error: coded("STEP_FAILED", outcome.error) } : outcome;
    Object.assign(step.fact, { at, stamp: this.#sim.stamp() });
    for (const follow of step.followers) follow(step.fact.outcome);
  }

  /** Rule 2: a deadline counts from the first request. */
  #timer(step: Step, ms: number): void {
    const { agenda } = this.#sim;
    step.fact.due ??= agenda.now + ms;
    const { due } = step.fact;
    const ring = () => this.#record(step, { value: undefined }, due);
    if (due < agenda.now) {
      ring();
      step.fact.stamp = this.#sim.stampAt(due);
    } else step.stop.signal.addEventListener("abort", agenda.after(due - agenda.now, ring));
  }

  #ctx(): Ctx<Task> {
    const sim = this.#sim;
    const { agenda } = sim;
    const ended = (step: Step) => (outcome: Outcome) => this.#record(step, outcome);
    const place = { admit: (start: () => void) => sim.whenUp(start), running: this.#running };
    return {
      now: () => this.#now,
      all: (parts) => Promise.all(parts),
      sleep: (name, ms) => this.#request("sleep", name, (step) => this.#timer(step, ms)).promise,
      step: (name, work, options = {}) =>
        this.#request("function", name, (step) =>
          runTries(agenda, place, work, options, step.stop.signal, ended(step)),
        ).promise,
      waitFor: (signal, { as, timeout }) =>
        this.#request("wait", as, (step) => {
          step.signal = signal.name;
          step.fact.races ??= [];
          if (timeout !== undefined) this.#timer(step, timeout);
        }).promise,
      map: (task, given, options) =>
        this.#request("task", options.as, (step) => {
          if (!("work" in task)) throw new Error("The model has no maps of workflows.");
          const inputs = inputsOfMap(step.fact, given);
          runMap(agenda, task, inputs, options, step.fact.results, step.stop.signal, ended(step));
        }).promise as Promise<never>,
      run: (task, given, options) =>
        this.#request("task", options.as, (step) =>
          step.withInput(given, ended(step), (input) => {
            const { signal } = step.stop;
            if ("work" in task) {
              const work = task.work.bind(undefined, input);
              return runTries(agenda, ANYWHERE, work, options, signal, ended(step));
            }
            // As the guide says of a retry: with another input, a workflow begins anew.
            if (!isDeepStrictEqual(step.fact.input, input)) delete step.fact.child;
            step.fact.input = input;
            step.fact.child ??= new Workflow(sim);
            const { child } = step.fact;
            signal.addEventListener("abort", () => agenda.passDown(() => child.cancel()));
            child.start(task.flow.bind(undefined, input), (ending) => {
              if (ending.state === "cancelled") return;
              // The store accepts the end of a child only once a worker has taken the child.
              agenda.needsWorker();
              this.#record(step, ending);
            });
          }),
        ).promise,
      race: (parts) =>
        Array.isArray(parts) ? this.#listRace(parts) : this.#namedRace(parts as Branches),
    };
  }

  /** Rule 7: each branch has a scope; the first to settle wins, and that closes the others. */
  #namedRace(branches: Branches): Promise<unknown> {
    const race = this.#request("race", `race ${Object.keys(branches)}`, () => {});
    if (!race.open) return race.promise;
    const { fact } = race;
    const entries = Object.entries(branches).map(([name, branch]) => {
      const scope = new Scope(race.scope);
      scope.lost ||= fact.winner !== undefined && fact.winner !== name;
      const settled = scopes.run(scope, () => outcomeOf(branch));
      void settled.then((outcome) => this.#decide(race, name, outcome));
      return { name, scope, settled };
    });
    race.deliver = () => {
      race.open = false;
      for (const { name, scope, settled } of entries) {
        for (const step of this.#steps) if (step.scope.within(scope)) step.fact.races?.push(fact);
        if (name !== fact.winner) this.#close(scope, fact);
        else void settled.then((o) => race.settle("value" in o ? { value: { name, ...o } } : o));
      }
    };
    return race.promise;
  }

  /** Rule 6. */
  #close(scope: Scope, race: Fact): void {
    scope.close();
    for (const step of this.#steps.filter((each) => each.scope.within(scope))) {
      step.fact.lostIn ??= race;
      this.#stop(step);
      if (!step.settled) step.fail(coded("SCOPE_CLOSED"));
    }
  }

  /** Rule 7, the list form: no scope closes, waits rest, and tasks that nobody needs end. */
  #listRace(parts: readonly unknown[]): Promise<unknown> {
    const name = `race ${parts.map((part) => names.get(part as object))}`;
    const race = this.#request("race", name, () => {});
    const { fact } = race;
    const settled = parts.map((part) => outcomeOf(() => Step.of(part)?.quiet ?? part));
    const losers = () =>
      parts.flatMap((part, index) => (`${index}` === fact.winner ? [] : (Step.of(part) ?? [])));
    for (const [index, part] of settled.entries()) {
      void part.then((outcome) => this.#decide(race, `${index}`, outcome));
    }
    race.deliver = () => {
      race.open = false;
      for (const loser of losers()) loser.fact.races?.push(fact);
      for (const loser of losers().filter(({ awaited }) => !awaited)) {
        loser.resting = true;
        if (loser.kind !== "task") continue;
        loser.fact.lostIn ??= fact;
        this.#stop(loser);
        loser.open = false;
      }
      void settled[Number(fact.winner)]?.then((outcome) => race.settle(outcome));
    };
    return race.promise;
  }

  #decide(race: Step, winner: string, outcome: Outcome): void {
    if (race.fact.winner !== undefined || !race.open || race.scope.lost || this.ending) return;
    // The rules do not order two races that are decided at once.
    const other = this.#steps.some(({ open, fact }) => open && fact.winner && !fact.place);
    if (other) this.#sim.agenda.ambiguous = true;
    race.fact.winner = winner;
    this.#record(race, outcome, this.#now);
  }
}
