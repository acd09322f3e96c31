/** The rules of src/worker/steps/engine/README.md as a simulation, without store or worker. */

import { isDeepStrictEqual } from "node:util";
import { keyOfStep } from "../../../src/task/steps/step-names.ts";
import { type Ctx, type Ending, names, type StepOptions, type Time, type Try } from "./api.ts";
import { passedSteps } from "./bad-deploy.ts";
import { allowedEvents, type Event, nextInHistory } from "./model-events.ts";
import { Mailbox } from "./model-mail.ts";
import { runMap } from "./model-map.ts";
import { Races, scopes } from "./model-races.ts";
import { errorOf, failuresIn, forget, inputsOfMap } from "./model-retry.ts";
import { hasRecord, Traces, unplace } from "./model-since.ts";
import { type Home, Tries } from "./model-tries.ts";
import { afterUndos, lateResults, stopped, undoAll, undoOf } from "./model-undo.ts";
import { Again, coded, type Handler, type Outcome, outcomeOf, type Task } from "./model-work.ts";
import { type Fact, Scope, type Simulation, Step } from "./simulation.ts";

/** How long the Beat may take to notice that the tasks of an earlier run have ended. */
const DEFERRAL_MS = 1_000;

/** One workflow. Its facts outlive a call of its handler; its steps do not. */
export class Workflow {
  ending: Ending | undefined;
  /** Its name in the record. */
  readonly path: string;
  /** Rule 8: it is a child with undos, and has returned after its cancel. */
  hasReturnedLate = false;
  readonly #sim: Simulation;
  readonly #facts = new Map<string, Fact>();
  readonly #mail: Mailbox;
  readonly #since = new Map<string, boolean>();
  readonly #races: Races;
  /** The functions that are running, and the undos. */
  #running = new Set<Tries>();
  readonly #runningUndos = new Set<Tries>();
  #steps: Step[] = [];
  /** After a deploy: the steps of the call before, whose work goes on. */
  #inherited: Step[] = [];
  #handler: Handler = () => {};
  /** The input of this round, and of the first one. */
  #input: unknown;
  #given: unknown;
  /** Whether the handler is running. It is not while its steps are undone. */
  #isLive = false;
  #isUnwinding = false;
  /** Whether a step with an undo has begun, even if a retry has forgotten it. */
  #hasUndo = false;
  /** The ending that a failed undo has replaced. */
  #intended: Ending | undefined;
  #cancelled = false;
  #cancelStamp = 0;
  /** One of its ancestors has ended, or is cancelled. */
  #isOrphan = false;
  /** The steps of all its runs that are tasks or maps. */
  readonly #tasks: Step[] = [];
  #deadline: number | undefined;
  #beganAt: number | undefined;
  #now = 0;
  /** The place of the last event that this call has received. */
  #last = 0;
  /** Whether the handler is reacting to its call or to an event, and not to I/O of its own. */
  #isReacting = false;
  /** The end of its handler is not stored yet. */
  #isLeaving = false;
  #isRestarting = false;
  /** The delivery that the agenda has, and the events of which it was chosen. */
  #planned: { readonly choice: string; readonly callOff: () => void } | undefined;
  #earlier = new Traces([]);
  /** The failures that the handler is responding to. The end of a race only adds to them. */
  #reaction: readonly unknown[] = [];
  /** A run that ends before its handler is called leaves the next take to a later run. */
  #callOffTake = () => {};
  #onEnd: (ending: Ending) => void = () => {};

  constructor(sim: Simulation, path = "") {
    this.path = path;
    this.#sim = sim;
    this.#mail = new Mailbox(sim);
    this.#races = new Races(sim, {
      path,
      facts: this.#facts,
      steps: () => this.#steps,
      isLive: () => this.#isLive,
      isCancelled: () => this.#cancelled,
      beganAt: () => this.#beganAt ?? 0,
      last: () => this.#last,
      now: () => (this.#isReacting ? this.#now : sim.agenda.now),
      request: (...given) => this.#request(...given),
      record: (...given) => this.#record(...given),
      stop: (step) => this.#stop(step),
    });
    sim.workflows.push(this);
  }

  /** Calls the handler: for the first time, or as a manual retry. */
  start(handler: Handler, input: unknown, onEnd: (ending: Ending) => void, from?: string): void {
    const [ending, intended] = [this.ending, this.#intended];
    [this.ending, this.#intended, this.#cancelled] = [undefined, undefined, false];
    [this.#handler, this.#onEnd, this.#beganAt] = [handler, onEnd, undefined];
    [this.#isOrphan, this.#isRestarting] = [false, false];
    this.hasReturnedLate &&= intended !== undefined;
    const isAnother = ending !== undefined && !isDeepStrictEqual(input, this.#given);
    if (!ending || (isAnother && !intended)) [this.#input, this.#given] = [input, input];
    for (const fact of intended ? this.#facts.values() : []) {
      if (fact.undone && "error" in fact.undone)
        [fact.undoing, fact.undone] = [undefined, undefined];
    }
    // Rule 12: after a failed undo, a retry only runs that again.
    if (intended) {
      const undo = () =>
        this.#sim.agenda.passing(`run ${this.path}`).then(() => this.#unwind(intended));
      void (this.#openTasks.length > 0 ? this.#oldTasksEnded().then(undo) : undo());
      return;
    }
    if (isAnother) {
      this.#forgetAll();
      this.#mail.discardUnread();
    } else if (ending) forget(this.#facts, ending, from);
    this.#beginRun();
  }

  #beginRun(): void {
    const steps: Step[] = [];
    const call = () => this.#isLive && steps === this.#steps && this.#callHandler();
    [this.#isLive, this.#steps] = [true, steps];
    this.#mail.refuseAllBut([...this.#facts.values()].map(({ letter }) => letter));
    if (this.#openTasks.length === 0) call();
    else void this.#oldTasksEnded().then(call);
  }

  /** Rule 12: no task of an earlier run starts any more, and the new run waits for their ends. */
  async #oldTasksEnded(): Promise<void> {
    const { agenda } = this.#sim;
    for (const { stop } of this.#openTasks) stop.heardBy = agenda.now;
    await this.#sim.until(() => this.#openTasks.length === 0);
    await agenda.lag(DEFERRAL_MS);
  }

  /** The steps below it whose tasks have not ended, at any depth. */
  get #openTasks(): Step[] {
    return this.#tasks.flatMap((step) => {
      const { busy, child } = step.fact;
      const isOpen = busy.size > 0 || (child && !child.ending);
      return [...(isOpen ? [step] : []), ...(child ? child.#openTasks : [])];
    });
  }

  #forgetAll(): void {
    this.#facts.clear();
    this.#since.clear();
    this.#races.forgetAll();
    this.#hasUndo = false;
  }

  /** Whether it has ended without having undone all. */
  get hasFailedUndo(): boolean {
    return this.#intended !== undefined;
  }

  /** The names of the steps from which it can be retried. */
  get retryPoints(): string[] {
    if (this.hasFailedUndo) return [];
    const fits = (fact: Fact) => fact.began && fact.outcome && !fact.lostIn && !fact.passesOn;
    return [...this.#facts].filter(([, fact]) => fits(fact)).map(([name]) => name);
  }

  /** The names of the steps at which an error in new code pauses it. */
  get pausePoints(): string[] {
    return passedSteps(this.#facts, !this.#isLive);
  }

  /** Resolves to the answer, or to the code of the sender's error. */
  signal(name: string, value: unknown, id?: string, asks = false): Promise<string> {
    return this.#mail.send(name, value, id, asks, !this.ending);
  }

  /** New code takes over when a worker next takes the workflow. */
  deploy(): void {
    const { agenda } = this.#sim;
    if (this.#beganAt === undefined) return;
    if (agenda.follows) agenda.when(`taken ${this.path}`, () => this.#replay());
    else this.#replay();
  }

  /** The handler is called again, and finds its open steps. */
  #replay(): void {
    if (!this.#isLive) return;
    unplace([...this.#facts.values()]);
    // Only a record can say when the handler was first called.
    if (![...this.#facts.values()].some(hasRecord)) this.#beganAt = undefined;
    for (const { kind, fact, stop, promise } of this.#steps) {
      if (kind !== "function" || hasRecord(fact)) continue;
      stop.abort();
      this.#facts.delete(names.get(promise) as string);
    }
    this.#callHandler(this.#steps);
  }

  #callHandler(inherited: Step[] = []): void {
    const { agenda } = this.#sim;
    const steps: Step[] = [];
    [this.#isLive, this.#steps, this.#inherited, this.#last] = [true, steps, inherited, 0];
    this.#plan([]);
    this.#earlier = new Traces([...this.#facts.values()]);
    this.#mail.rewind(inherited.length > 0);
    const call = async () => {
      if (!this.#isLive || steps !== this.#steps) return;
      this.#isReacting = true;
      this.#beganAt ??= agenda.now;
      [this.#now, this.#reaction] = [this.#beganAt, []];
      const run = () => this.#handler(this.#input, this.#ctx());
      const outcome = await scopes.run(new Scope(), () => outcomeOf(run));
      // Rule 11: a handler that has not waited for a race still has its losers undone.
      const isCleaning = () => steps.some(({ kind, open }) => kind === "cleanup" && open);
      if ("value" in outcome && isCleaning()) await this.#sim.until(() => !isCleaning());
      if (steps === this.#steps && this.#isLive) this.#returned(outcome);
    };
    if (inherited.length > 0) return void call();
    const timing = { needsWorker: true, unless: () => !this.#isLive || steps !== this.#steps };
    this.#callOffTake = agenda.expect(`taken ${this.path}`, timing, call);
  }

  #returned(outcome: Outcome): void {
    const again = "value" in outcome && outcome.value instanceof Again ? outcome.value : undefined;
    const hasResult = "value" in outcome && !again;
    if (hasResult && this.path !== "" && this.#hasUndo) void this.#returnsAsChild(outcome);
    else if (hasResult) this.#finish({ state: "succeeded", ...outcome });
    else if (this.#cancelled) this.#finish({ state: "cancelled" });
    else if ("error" in outcome) this.#finish({ state: "failed", ...outcome });
    else this.#startOver(again?.input);
  }

  /** Rule 8: it succeeds only if that is stored while its ancestors still need it. */
  async #returnsAsChild(result: { readonly value: unknown }): Promise<void> {
    this.#leave();
    this.#isLeaving = true;
    await this.#sim.agenda.passing(`ended ${this.path}`, `undoing ${this.path}`);
    this.hasReturnedLate = this.#cancelled || this.#isOrphan;
    this.#finish(this.hasReturnedLate ? { state: "cancelled" } : { state: "succeeded", ...result });
  }

  /** Its end or its cancel is stored, which the workflows below it can see. */
  #disown(): void {
    for (const { fact } of this.#openTasks) if (fact.child) fact.child.#isOrphan = true;
  }

  /** Rule 12: only the unread signals are left. */
  #startOver(input: unknown): void {
    const startOver = () => {
      // A cancel does not wait for the functions of forgotten steps.
      [this.#isLeaving, this.#isRestarting, this.#running] = [false, false, new Set()];
      [this.#input, this.#beganAt] = [input, undefined];
      this.#disown();
      this.#forgetAll();
      this.#beginRun();
    };
    this.#leave();
    [this.#isLeaving, this.#isRestarting] = [true, true];
    const otherwise = () => this.#finish({ state: "cancelled" });
    const timing = { needsWorker: true, unless: () => this.#cancelled, otherwise };
    this.#sim.agenda.expect(`again ${this.path}`, timing, startOver);
  }

  /** Rule 13. */
  #isNew(name: string): boolean {
    const isPassed = this.#earlier.havePassed(this.#last) || this.#mail.isReplaying;
    if (!this.#since.has(name)) this.#since.set(name, !isPassed);
    return this.#since.get(name) as boolean;
  }

  /** Rule 8: all is told to stop, and the handler is told nothing. */
  cancel(): void {
    if (!this.#cancelled) this.#cancelStamp = this.#sim.stamp();
    this.#cancelled = true;
    this.#disown();
    for (const step of this.#steps) this.#stop(step);
  }

  /** Its parent no longer needs it. It goes on until the cancel has reached it. */
  cancelSoon(): void {
    // Between two rounds it is not live either, but still needs the cancel.
    const unless = () => (!this.#isLive && !this.#isRestarting) || this.#cancelled;
    const timing = { needsWorker: true, mayPrecede: true, unless };
    this.#sim.agenda.expect(`cancel ${this.path}`, timing, () => this.cancel());
  }

  /** Gives it a `totalTimeout`. */
  expireAt(deadline: number): void {
    this.#deadline = deadline;
    this.#sim.agenda.after(deadline, () => {
      if (this.#isLive) this.#finish({ state: "failed", error: coded("ATTEMPT_TIMEOUT") });
    });
  }

  /** The worker dies: the running functions begin again on the next one. */
  loseWorker(): void {
    const facts = [...this.#facts.values()];
    const { reached } = new Traces(facts);
    // The end of the handler has no record either while the undo of a loser runs.
    const hasRun = this.#isLive || this.#isLeaving;
    const isAhead = hasRun && facts.some(({ position = 0 }) => position > reached);
    if (isAhead && this.#runningUndos.size > 0)
      this.#sim.agenda.giveUp("an undo begins again after an event that no record shows");
    for (const tries of [...this.#running, ...this.#runningUndos]) tries.lose();
    if (!this.#isLeaving || this.#cancelled) return;
    for (const { tries, fact } of this.#steps) if (!fact.lostIn) tries?.mayRestart();
  }

  /** Does what needs no engine, and returns whether it has. Otherwise plans the next delivery. */
  advance(): boolean {
    this.#isReacting = false;
    const steps = this.#isLive ? this.#steps.filter((step) => this.#mayReceive(step)) : [];
    const recorded = nextInHistory(steps);
    const events = recorded ? [] : this.#allowed(steps);
    this.#plan(events);
    if (recorded) this.#deliver({ step: recorded });
    else if (this.#isLive && this.#cancelled && events.length === 0 && this.#isBlocked)
      this.#finish({ state: "cancelled" });
    else return false;
    return true;
  }

  /** Rule 8: nothing runs, and the handler waits for its call or a step, not for its own I/O. */
  get #isBlocked(): boolean {
    const isAwaited = ({ open, resting, kind, scope }: Step) =>
      open && !resting && kind !== "race" && !scope.lost;
    const isWaiting = this.#beganAt === undefined || this.#steps.some(isAwaited);
    return isWaiting && this.#running.size + this.#runningUndos.size === 0;
  }

  /** Rule 8: after a cancel, only the results of functions are delivered, and what they decide. */
  #mayReceive({ kind, fact: { outcome } }: Step): boolean {
    if (!this.#cancelled || kind === "race" || kind === "cleanup") return true;
    return kind === "function" && outcome !== undefined && "value" in outcome;
  }

  /** What was stored before a cancel is delivered only if the handler was awake. */
  #allowed(steps: readonly Step[]): Event[] {
    const { agenda } = this.#sim;
    const isLeftOut = ({ key, stamp }: Event) =>
      this.#cancelled &&
      (stamp < this.#cancelStamp || agenda.isInGap) &&
      !this.#planned?.choice.includes(`[${key}]`) &&
      !agenda.find(key, { needsWorker: true });
    const events = allowedEvents(steps, this.#mail);
    const out = events.filter(isLeftOut).map(({ step }) => step);
    return out.length > 0 ? this.#allowed(steps.filter((step) => !out.includes(step))) : events;
  }

  /** Of the events that may be next, the engine chooses. It need not wake a handler for each. */
  #plan(events: readonly Event[]): void {
    const { agenda } = this.#sim;
    const choice = events.map(({ key, stamp }) => `[${key}] ${stamp}`).join();
    if (choice === (this.#planned?.choice ?? "")) return;
    this.#planned?.callOff();
    this.#planned = undefined;
    const timing = { needsWorker: true, maySkip: true };
    // Of events that the record lacks, the undos of losers are first: they may need no event.
    const orderOf = ({ key, step }: Event) =>
      agenda.find(key, timing)?.order ?? Number.MAX_VALUE / (step.kind === "cleanup" ? 2 : 1);
    const [event] = [...events].sort((one, other) => orderOf(one) - orderOf(other));
    if (event === undefined) return;
    // An engine need not look for an event that no code waits for, as long as none follows it.
    const isLast = this.#steps.every((step) => step === event.step || !step.open || step.resting);
    const mayStay = isLast || agenda.comesFirst(`cancel ${this.path}`, event.key);
    if (event.step.resting && agenda.follows && mayStay && !agenda.find(event.key, timing)) {
      // It may still be delivered later, such as before a further try of another loser.
      const callOff = agenda.when(event.key, () => this.#deliver(event));
      this.#planned = { choice: "resting", callOff };
      return;
    }
    const isNew = event.step.kind !== "race" && event.step.kind !== "cleanup";
    if (isNew && agenda.hasPassed(event.key, Math.max(event.order, event.step.order)))
      agenda.violate(`"${event.key}" has come before its turn`);
    const deliver = () => {
      this.#planned = undefined;
      const starting = this.#steps.find(({ tries }) => tries?.isStarting);
      if (isNew && starting && !event.step.fact.wasDelivered && !agenda.isInGap)
        agenda.violate(`"${event.key}" has come before the start of ${starting.fact.path}`);
      this.#deliver(event);
    };
    // The undos of losers are no event if they have ended earlier, or a retry has forgotten them.
    const { kind, fact } = event.step;
    const cleans = { ...timing, unless: () => kind === "cleanup", otherwise: deliver };
    const isOld =
      kind === "cleanup" &&
      (agenda.hasPassed(event.key, event.step.order) ||
        (fact.wasDelivered && !agenda.find(event.key, timing)));
    const callOff = isOld ? agenda.after(0, deliver) : agenda.expect(event.key, cleans, deliver);
    this.#planned = { choice, callOff };
  }

  #deliver({ step, letter }: Pick<Event, "step" | "letter">): void {
    const { fact } = step;
    if (letter) {
      const stamp = this.#sim.stamp();
      Object.assign(fact, { outcome: { value: letter.value }, at: letter.at, stamp, letter });
      step.stop.abort();
    }
    if (fact.letter) this.#mail.receive(names.get(step.promise) as string, fact.letter);
    fact.position ??= this.#sim.stamp();
    if (step.kind === "race") this.#races.notePosition(step, fact.position);
    this.#last = fact.position;
    // A date that had passed at its request moves the time to that request.
    this.#now = Math.max(this.#now, fact.at ?? 0, fact.letter ? 0 : (fact.since ?? 0));
    const before =
      step.kind === "race" ? this.#reaction : step.kind === "cleanup" ? fact.after : [];
    this.#reaction = [...before, ...failuresIn(errorOf(fact))];
    this.#isReacting = true;
    step.deliver();
  }

  #leave(): void {
    this.#isLive = false;
    this.#callOffTake();
    for (const step of this.#steps) this.#stop(step);
  }

  #finish(ending: Ending): void {
    this.#leave();
    this.#isLeaving = true;
    if (this.#hasUndo && ending.state !== "succeeded") void this.#unwind(ending);
    else this.#end(ending);
  }

  /** Resolves once the functions with undos have ended, and the workflow is stored as undoing. */
  async #storeUndoing(): Promise<void> {
    const { agenda } = this.#sim;
    const facts = this.#steps.map(({ fact }) => fact);
    const isBusy = () =>
      this.#runningUndos.size > 0 ||
      facts.some(({ kind, undo, busy }) => kind === "function" && undo && busy.size > 0);
    while (this.#isLeaving) {
      await this.#sim.until(() => !isBusy());
      await new Promise<void>((otherwise) => {
        const timing = { needsWorker: true, mayPrecede: true, unless: isBusy, otherwise };
        agenda.expect(`undoing ${this.path}`, timing, () => {
          [this.#isLeaving, this.#running] = [false, new Set()];
          this.#disown();
          otherwise();
        });
      });
    }
  }

  /** Rule 11. */
  async #unwind(ending: Ending): Promise<void> {
    const sim = this.#sim;
    const facts = this.#steps.map(({ fact }) => fact);
    const tasks = [...this.#facts.values()].filter(({ kind }) => kind === "task" || kind === "map");
    await this.#storeUndoing();
    await stopped(sim, tasks);
    this.#isUnwinding = true;
    // The engine cannot know whether a failure from before the cancel was delivered.
    const isReplayed = ({ stamp = 0, path }: Fact) =>
      stamp < this.#cancelStamp && sim.agenda.find(`deliver ${path}`, { needsWorker: true });
    for (const step of lateResults(this.#steps, isReplayed)) {
      const { path, result, resultAt, outcome, at } = step.fact;
      await sim.agenda.passing(`deliver ${path}`);
      this.#now = Math.max(this.#now, resultAt ?? at ?? 0);
      step.settle((result ?? outcome) as Outcome);
      await sim.agenda.lag(0);
    }
    const hasFailed =
      (await undoAll(sim, facts)) || facts.some(({ child }) => child?.hasFailedUndo);
    this.#isUnwinding = false;
    if (hasFailed) this.#intended = ending;
    this.#end(hasFailed ? { state: "failed", error: coded("UNDO_FAILED") } : afterUndos(ending));
  }

  #end(ending: Ending): void {
    const end = () => {
      [this.ending, this.#isLeaving, this.#running] = [ending, false, new Set()];
      this.#disown();
      this.#mail.end();
      this.#onEnd(ending);
    };
    this.#sim.agenda.expect(`ended ${this.path}`, { needsWorker: true }, end);
  }

  #stop({ stop }: Step): void {
    const { agenda } = this.#sim;
    stop.heardBy ??= agenda.now + agenda.delay;
    stop.abort();
  }

  /** Rule 2: a step exists from its request, and one that has ended does not begin again. */
  #request(
    kind: Step["kind"],
    name: string,
    begin: (step: Step) => void,
    undo?: StepOptions["undo"],
    path = kind === "race" ? this.path : this.#pathOf(name, kind),
  ): Step {
    const scope = scopes.getStore() as Scope;
    const fact: Fact = this.#facts.get(name) ?? {
      id: `${this.#sim.stamp()}`,
      kind,
      path,
      event: this.#last,
      after: this.#reaction,
      results: new Map(),
      busy: new Set(),
    };
    fact.givenUndo = { run: undo, at: this.#sim.agenda.now };
    const step = new Step(fact, scope);
    step.order = this.#sim.agenda.order;
    names.set(step.promise, name);
    if (scope.closed) return step.fail(coded("SCOPE_CLOSED"));
    if (!this.#isLive) return step;
    this.#steps.push(step);
    // Rule 8: after a cancel it never begins, but a race can still close its scope.
    if (this.#cancelled && kind !== "race" && kind !== "cleanup") {
      step.stop.abort();
      return step;
    }
    this.#facts.set(name, fact);
    if (step.isTask) this.#tasks.push(step);
    // A result counts even if it has arrived after the end of an earlier run.
    const isWork = kind === "function" || kind === "task";
    if (isWork && fact.result && !fact.outcome && !fact.lostIn && !scope.lost) {
      const { result: outcome, resultAt: at, resultStamp: stamp } = fact;
      Object.assign(fact, { outcome, at, stamp, commit: 0, wasDelivered: true });
    }
    if (kind !== "race" && kind !== "cleanup") fact.began ??= this.#sim.stamp();
    const before = this.#inherited.find((each) => each.fact === fact);
    if (before)
      Object.assign(step, { stop: before.stop, signal: before.signal, tries: before.tries });
    // Rule 6: a retry does not start a loser again.
    else if (!fact.outcome && !scope.lost && !fact.lostIn) begin(step);
    return step;
  }

  /** Whether this call of the handler has requested it, or has taken over its work. */
  #isCurrent({ stop }: Step): boolean {
    return [...this.#steps, ...this.#inherited].some((step) => step.stop === stop);
  }

  #pathOf(name: string, kind: Step["kind"]): string {
    return `${this.path}/${keyOfStep(name, kind === "task" || kind === "map" ? "task" : "time")}`;
  }

  #record(step: Step, outcome: Outcome, at = this.#sim.agenda.now): void {
    // Rule 6: a map that was stopped gets no result, even if all of its tasks succeed.
    const isStoppedMap = step.kind === "map" && step.stop.signal.aborted;
    if ("value" in outcome && !isStoppedMap)
      Object.assign(step.fact, { result: outcome, resultAt: at, resultStamp: this.#sim.stamp() });
    if (!step.open || !this.#isLive || step.fact.outcome || !this.#isCurrent(step)) return;
    const isWork = step.kind === "function" || step.isTask;
    step.fact.passesOn = "error" in outcome && step.passesOn(outcome.error);
    if (step.fact.passesOn) step.fact.began = this.#sim.stamp();
    const wraps = "error" in outcome && isWork && !step.fact.passesOn;
    step.fact.outcome = wraps ? { error: coded("STEP_FAILED", outcome.error) } : outcome;
    Object.assign(step.fact, { at, stamp: this.#sim.stamp(), commit: this.#sim.agenda.order });
    for (const follow of step.followers) follow(step.fact.outcome);
  }

  /** Rule 2: a deadline counts from the first request. */
  #timer(step: Step, time: Time): void {
    const { agenda } = this.#sim;
    const { fact } = step;
    if (time instanceof Date) {
      if (fact.due === undefined) [fact.due, fact.since] = [time.getTime(), agenda.now];
    } else {
      // If its worker leaves before the deadline is stored, it counts from the replay.
      const stored = agenda.find(`deadline ${fact.path}`, { needsWorker: true })?.due ?? 0;
      fact.due ??= Math.min(Math.max(stored - time, agenda.now), agenda.now + agenda.delay) + time;
    }
    // Rule 3: a date from before the workflow's creation, which is at 0, means now.
    const due = (fact.due as number) < 0 ? (fact.since as number) : (fact.due as number);
    const ring = () => this.#record(step, { value: undefined }, due);
    if (due < agenda.now) {
      ring();
      fact.stamp = this.#sim.stampAt(due);
    } else step.stop.signal.addEventListener("abort", agenda.after(due - agenda.now, ring));
  }

  /**
   * Called when a step is to begin. Returns what to call when it has. A step that is stopped before
   * that has an undo only if the engine has stored one.
   */
  #declareUndo(fact: Fact, options: StepOptions): () => void {
    const declare = () => {
      if (!options.undo) return;
      const home: Home = { running: this.#runningUndos, isGone: () => false, mayDrop: () => false };
      const mayHold = () => (this.#cancelled || !this.#isLive) && !this.#isUnwinding;
      this.#hasUndo = true;
      [fact.undoing, fact.undone, fact.clearedAt] = [undefined, undefined, undefined];
      fact.undoIfUnsure = options.undoIfUnsure === true;
      const last = () => this.#last;
      fact.undo = undoOf(this.#sim, { home, mayHold, last, path: this.path }, fact, options);
    };
    if (this.#sim.agenda.find(`stored ${fact.path}!undo`, { needsWorker: true })) declare();
    return () => {
      fact.hasBegun = true;
      declare();
    };
  }

  #ctx(): Ctx<Task> {
    const { agenda } = this.#sim;
    const ended = (step: Step, at?: number) => (outcome: Outcome) =>
      this.#record(step, outcome, at);
    return {
      now: () => this.#now,
      since: (name) => this.#isNew(name),
      answer: ({ name }, value, { as }) => this.#mail.answer(name, value, as, this.#isLive),
      all: (parts) => Promise.all(parts),
      sleep: (name, time) =>
        this.#request("sleep", name, (step) => this.#timer(step, time)).promise,
      step: (name, work, options = {}) =>
        this.#request(
          "function",
          name,
          (step) => this.#runFunction(step, work, options),
          options.undo,
        ).promise,
      waitFor: (signal, { as, timeout }) =>
        this.#request("wait", as, (step) => {
          step.signal = signal.name;
          step.fact.races ??= [];
          if (timeout !== undefined) this.#timer(step, timeout);
        }).promise,
      map: (task, given, options) =>
        this.#request("map", options.as, (step) => {
          if (!("work" in task)) throw new Error("The model has no maps of workflows.");
          const inputs = inputsOfMap(step.fact, given);
          // An empty map has no task whose end would move `ctx.now()`.
          const end = ended(step, inputs.length === 0 ? this.#now : undefined);
          runMap(agenda, task, inputs, options, step, end);
        }).promise as Promise<never>,
      run: (task, given, options) =>
        this.#request(
          "task",
          options.as,
          (step) =>
            step.withInput(given, ended(step), (input) => {
              const run = () => this.#runTask(step, task, input, options);
              if (step.fact.isChained) void agenda.passing(`stored ${step.fact.path}`).then(run);
              else run();
            }),
          options.undo,
        ).promise,
      race: (parts) => this.#races.start(parts),
    };
  }

  #runFunction(step: Step, work: (one: Try) => unknown, options: StepOptions): void {
    const { agenda } = this.#sim;
    const { fact, stop } = step;
    const running = this.#running;
    const isGone = () => running !== this.#running;
    const home: Home = {
      running,
      isGone,
      // The end does not wait for a function without an undo.
      mayDrop: () => isGone() || (!this.#isLive && !options.undo),
      onTried: (snoozedUntil) => Object.assign(fact, { hasTried: true, snoozedUntil }),
    };
    const begins = this.#declareUndo(fact, options);
    const onStart = (isFurther: boolean) => {
      const steps = isFurther && this.#isLive ? this.#steps : [];
      const known = allowedEvents(steps, this.#mail).find(({ at }) => at < agenda.now);
      if (known) agenda.violate(`a further try of ${fact.path} has come before "${known.key}"`);
      begins();
    };
    const position = {
      ...{ id: fact.id, label: names.get(work) as string, work, stop, busy: fact.busy, home },
      ...{ stored: `stored ${fact.path}` as const, onStart, deadline: this.#deadline },
      snoozedUntil: fact.snoozedUntil,
    };
    step.tries = new Tries(agenda, position, options, (outcome) => this.#record(step, outcome));
  }

  #runTask(step: Step, task: Task, input: unknown, options: StepOptions): void {
    const { agenda } = this.#sim;
    const { fact, stop } = step;
    const { timeout: _ofTask, ...policy } = options;
    const onStart = this.#declareUndo(fact, policy);
    if (fact.isChained) fact.began = this.#sim.stamp();
    if ("work" in task) {
      const position = {
        ...{ id: fact.id, label: task.label(input), work: task.work.bind(undefined, input) },
        ...{ stop, busy: fact.busy, stored: `ended ${fact.path}` as const, onStart },
      };
      new Tries(agenda, position, options, (outcome) => this.#record(step, outcome));
      return;
    }
    const child = fact.child ?? new Workflow(this.#sim, fact.path);
    const flow: Handler = (given, ctx) => {
      if (!fact.hasBegun || !fact.undo || fact.undone) onStart();
      return task.flow(given, ctx);
    };
    const start = () => {
      fact.child = child;
      // Rule 12: after its failed undos, a child ends with the cancel of the earlier run.
      const onlyUndoes = child.hasFailedUndo;
      child.start(flow, input, (ending) => {
        if (ending.state !== "cancelled") this.#record(step, ending);
        else if (onlyUndoes && !stop.signal.aborted)
          this.#record(step, { error: coded("TASK_CANCELLED") });
      });
      if (stop.signal.aborted) child.cancelSoon();
      else stop.signal.addEventListener("abort", () => child.cancelSoon());
    };
    // A child that is stopped at once may never be created, or never be retried.
    const timing = { needsWorker: true, unless: () => stop.signal.aborted };
    if (agenda.find(`taken ${fact.path}`, timing)) start();
    else agenda.expect(`taken ${fact.path}`, timing, start);
  }
}
