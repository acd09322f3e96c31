/** Rules 6, 7 and 11: the races of one workflow, and the undos of their losers. */

import { AsyncLocalStorage } from "node:async_hooks";
import { type Branches, names } from "./api.ts";
import { undoAll } from "./model-undo.ts";
import { coded, type Outcome, outcomeOf } from "./model-work.ts";
import { type Fact, Scope, type Simulation, Step } from "./simulation.ts";

/** The scope of the running code. */
export const scopes = new AsyncLocalStorage<Scope>();

/** What races need of their workflow. */
export interface RacingWorkflow {
  readonly path: string;
  readonly facts: ReadonlyMap<string, Fact>;
  /** The steps of the present call of the handler. */
  steps(): readonly Step[];
  isLive(): boolean;
  isCancelled(): boolean;
  beganAt(): number;
  /** The place of the last delivered event. */
  last(): number;
  /** The time of that event, unless the handler has done I/O of its own since. */
  now(): number;
  request(
    kind: Step["kind"],
    name: string,
    begin: (step: Step) => void,
    undo?: undefined,
    path?: string,
  ): Step;
  record(step: Step, outcome: Outcome, at: number): void;
  stop(step: Step): void;
}

export class Races {
  readonly #sim: Simulation;
  readonly #flow: RacingWorkflow;
  /** The places of the ends of races, by their names and the places of the events before them. */
  readonly #positions = new Map<string, number>();

  constructor(sim: Simulation, flow: RacingWorkflow) {
    [this.#sim, this.#flow] = [sim, flow];
  }

  start(parts: unknown): Promise<unknown> {
    return Array.isArray(parts) ? this.#listRace(parts) : this.#namedRace(parts as Branches);
  }

  /** Called before the end of a race is delivered. */
  notePosition(race: Step, position: number): void {
    this.#positions.set(this.#positionKey(race), position);
  }

  forgetAll(): void {
    this.#positions.clear();
  }

  #positionKey({ promise }: Step): string {
    return `${names.get(promise)} ${this.#flow.last()}`;
  }

  /** Rule 7: each branch has a scope; the first to settle wins, and that closes the others. */
  #namedRace(branches: Branches): Promise<unknown> {
    const race = this.#flow.request("race", `race ${Object.keys(branches)}`, () => {});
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
      for (const { name, scope } of entries) {
        for (const step of this.#flow.steps())
          if (step.scope.within(scope)) step.fact.races?.push(fact);
        if (name !== fact.winner) this.#close(scope, fact);
      }
      const lost = entries.filter(({ name }) => name !== fact.winner);
      fact.losers ??= this.#flow
        .steps()
        .filter((step) => lost.some(({ scope }) => step.scope.within(scope)))
        .map((step) => step.fact);
      const { name, settled } = entries.find((each) => !lost.includes(each)) ?? {};
      const settle = () =>
        void settled?.then((o) => race.settle("value" in o ? { value: { name, ...o } } : o));
      const known = new Set(this.#flow.facts.values());
      if (!fact.losers.some((loser) => loser.undo && known.has(loser))) settle();
      // After a retry, the winner may have to run again first.
      else void settled?.then(() => this.#cleanUp(race)).then(settle, (error) => race.fail(error));
    };
    return race.promise;
  }

  /** Rule 11: undoes the losers of a race. Their end is an event. */
  #cleanUp({ fact, scope }: Step): Promise<unknown> {
    const { losers = [] } = fact;
    const begin = async (step: Step) => {
      const goesOn = () => this.#flow.isLive() && !this.#flow.isCancelled();
      const hasFailed = await undoAll(this.#sim, losers, goesOn, `cancel ${this.#flow.path}`);
      const at = Math.max(...losers.map(({ clearedAt = 0 }) => clearedAt));
      this.#flow.record(
        step,
        hasFailed ? { error: coded("UNDO_FAILED") } : { value: undefined },
        at,
      );
    };
    // The undo of the first loser ends last. Those of an earlier run are delivered again.
    const { agenda } = this.#sim;
    const isRepeated = ({ undo, clearedAt = -1, path }: Fact) =>
      undo &&
      clearedAt < this.#flow.beganAt() &&
      agenda.find(`deliver ${path}!undo`, { needsWorker: true }) &&
      !agenda.comesFirst(`undoing ${this.#flow.path}`, `deliver ${path}!undo`);
    const isOpen = ({ undo, clearedAt }: Fact) => undo && clearedAt === undefined;
    const path = `${(losers.find(isOpen) ?? losers.find(isRepeated))?.path}!undo`;
    const request = () =>
      this.#flow.request("cleanup", `cleanup ${fact.id}`, begin, undefined, path);
    const step = scopes.run(scope, request);
    fact.cleanup = Object.assign(step.fact, { path });
    return step.quiet;
  }

  /** Rule 6. */
  #close(scope: Scope, race: Fact): void {
    scope.close();
    for (const step of this.#flow.steps().filter((each) => each.scope.within(scope))) {
      step.fact.lostIn ??= race;
      this.#flow.stop(step);
      if (!step.settled) step.fail(coded("SCOPE_CLOSED"));
    }
  }

  /** Rule 7, the list form: no scope closes, waits rest, and tasks that nobody needs end. */
  #listRace(parts: readonly unknown[]): Promise<unknown> {
    const name = `race ${parts.map((part) => names.get(part as object))}`;
    const race = this.#flow.request("race", name, () => {});
    const { fact } = race;
    const settled = parts.map((part) => outcomeOf(() => Step.of(part)?.quiet ?? part));
    const losers = () =>
      parts.flatMap((part, index) => (`${index}` === fact.winner ? [] : (Step.of(part) ?? [])));
    for (const [index, part] of settled.entries()) {
      void part.then((outcome) => this.#decide(race, `${index}`, outcome));
    }
    race.deliver = () => {
      race.open = false;
      fact.losers = losers().map((loser) => loser.fact);
      for (const loser of losers()) loser.fact.races?.push(fact);
      for (const loser of losers().filter(({ awaited }) => !awaited)) {
        loser.resting = true;
        if (!loser.isTask) continue;
        loser.fact.lostIn ??= fact;
        this.#flow.stop(loser);
        loser.open = false;
        if (loser.kind !== "map") continue;
        const echo = () =>
          Object.assign(loser.fact, { echo: loser.fact.echo ?? this.#sim.stamp() });
        this.#sim.agenda.when(`deliver ${loser.fact.path}`, echo);
      }
      void settled[Number(fact.winner)]?.then((outcome) => race.settle(outcome));
    };
    return race.promise;
  }

  #decide(race: Step, winner: string, outcome: Outcome): void {
    if (race.fact.winner !== undefined || !race.open || race.scope.lost || !this.#flow.isLive())
      return;
    race.fact.winner = winner;
    // Rule 1: a reopened race that the same event decides again keeps its place in the history.
    race.fact.position = this.#positions.get(this.#positionKey(race));
    // A winner without a step takes time, which no event has recorded.
    this.#flow.record(race, outcome, this.#flow.now());
  }
}
