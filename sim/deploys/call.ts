/**
 * What one call of a handler has requested and received, as told by the handler itself.
 *
 * The engine compares stored positions. These checks read none: a point is the set of results that
 * the handler had received, so two points in parallel branches may have no order. There the rules
 * leave a choice, and the engine may pause or go on.
 */
import type { Version, Versioned } from "./changes.ts";
import { type Statement, stepsOf } from "./program.ts";

/** A replay waits at least this long for a query. */
const GRACE_MS_MIN = 1_000;

/** The names of the steps whose results or failures a handler has received. */
export type Point = ReadonlySet<string>;

/** A call of `ctx.step`, `ctx.run`, `ctx.map`, `ctx.sleep` or `ctx.since`. */
export interface Request {
  readonly statement: Extract<Statement, { name: string }>;
  readonly point: Point;
  /** It came directly after a query. */
  readonly isLate: boolean;
}

/** Which code a worker runs. */
export interface Code {
  readonly type: Versioned;
  readonly version: Version;
  /** The handler's text. It is shared if the versions differ only in a function that it calls. */
  readonly text: Version | "shared";
}

/** A request that has left a record in the store. */
export interface Recorded extends Request {
  readonly version: Version;
  readonly text: Code["text"];
  /** When the time of a sleep or wait is over. */
  readonly until: number | undefined;
  /** All that its call had requested by then. For a sleep, also the call that has ended it. */
  readonly beside: ReadonlySet<string>;
  /** Only its undo is recorded, which says that it has begun, but not of what kind it is. */
  readonly isOnlyBegun: boolean;
  /** The answer of a `ctx.since`. */
  readonly isTrue: boolean;
  /** What has ended a sleep or wait. */
  readonly endedBy?: "signal" | "time";
}

/** One call of a handler. */
export class Call {
  readonly id: string;
  readonly type: Versioned;
  readonly version: Version;
  readonly text: Code["text"];
  readonly beganAt: number;
  /** The records of earlier calls, by name. */
  readonly history: ReadonlyMap<string, Recorded>;
  readonly requests: Map<string, Request> = new Map();
  /** Absent while the handler runs, and if the failure of a step has ended it. */
  end: { readonly by: "return" | "throw"; readonly point: Point } | undefined;
  /** The answer to a query has made it return. */
  isCutShort = false;
  #point: Point = new Set();
  #isLate = false;
  #openQueries = 0;
  #hasSlowQuery = false;

  constructor(id: string, code: Code, beganAt: number, history: Call["history"]) {
    this.id = id;
    this.type = code.type;
    this.version = code.version;
    this.text = code.text;
    this.beganAt = beganAt;
    this.history = new Map(history);
  }

  request(statement: Request["statement"]): void {
    this.requests.set(statement.name, { statement, point: this.#point, isLate: this.#isLate });
  }

  receive(name: string): void {
    this.#point = new Set([...this.#point, name]);
    this.#isLate = false;
  }

  beginQuery(ms: number): void {
    this.#openQueries += 1;
    this.#hasSlowQuery ||= ms > GRACE_MS_MIN;
  }

  endQuery(): void {
    this.#openQueries -= 1;
    this.#isLate = true;
  }

  endBy(by: "return" | "throw"): void {
    this.end = { by, point: this.#point };
  }

  /** Whether one of its branches waits in a sleep. */
  isSleeping(): boolean {
    return [...this.requests].some(
      ([name, { statement }]) => statement.is === "sleep" && !this.#point.has(name),
    );
  }

  /** Whether all records are from the same code. */
  hasOwnHistory(): boolean {
    const isOwn = ({ version }: Recorded) => version === this.version || this.type.changes === 0;
    return [...this.history.values()].every(isOwn);
  }

  /** Whether a query is under way, after which this code may request all that it lacks so far. */
  mayCatchUp(waits: readonly Recorded[]): boolean {
    const names = stepsOf(this.type.versions[this.version]).map(({ name }) => name);
    const lacking = [...this.unrequested(), ...waits];
    // An abandoned handler runs on, and may catch up before a slow store has recorded its pause.
    const fitsHistory = lacking.length === 0 || this.hasOwnHistory();
    if (this.#hasSlowQuery && fitsHistory && !this.isCutShort) return true;
    return (
      this.#openQueries > 0 && lacking.every(({ statement }) => names.includes(statement.name))
    );
  }

  /** Whether it lacks a step that came directly after a query, and so may lack later ones too. */
  lacksLateStep(): boolean {
    return this.#ignored().some(({ isLate }) => isLate);
  }

  /** Whether an unrequested step surely came after a query, as the first one or behind that. */
  followsQuery({ isLate, point }: Recorded): boolean {
    return isLate || this.#ignored().some((each) => each.isLate && point.has(each.statement.name));
  }

  /** The recorded work that it has not requested. */
  unrequested(): Recorded[] {
    return this.#ignored().filter(({ statement }) => "effect" in statement);
  }

  /** The true answers of `ctx.since` for which it has not asked. */
  unaskedMarkers(): Recorded[] {
    return this.#ignored().filter(({ isTrue }) => isTrue);
  }

  /** Its steps, including sleeps, that have no record of their own. */
  unrecorded(): Request[] {
    return [...this.requests.values()].filter(
      ({ statement: { is, name } }) =>
        is !== "since" && (this.history.get(name)?.isOnlyBegun ?? true),
    );
  }

  /** The name of work that it has requested with another kind than the recorded one. */
  changedKind(): string | undefined {
    return [...this.requests].find(([name, { statement }]) => {
      const recorded = this.history.get(name);
      // A map has no undo.
      const isKnown = !recorded?.isOnlyBegun || statement.is === "map";
      return recorded && isKnown && recorded.statement.is !== statement.is;
    })?.[0];
  }

  /** Whether its new work would do again what unrequested work has done. */
  repeatsEffect(): boolean {
    const effectOf = ({ statement }: Request) => ("effect" in statement ? [statement.effect] : []);
    const done = this.unrequested().flatMap(effectOf);
    return this.unrecorded()
      .flatMap(effectOf)
      .some((effect) => done.includes(effect));
  }

  /** The unrequested sleeps and waits that may count like work. Open ones may have expired. */
  unrequestedWaits(): Recorded[] {
    return this.#ignored().filter(
      ({ statement, endedBy }) => statement.is === "sleep" && endedBy !== "time",
    );
  }

  /** Unrequested steps that count, and were surely requested at this point or after it. */
  skippedAt(point: Point): string[] {
    const signalled = this.unrequestedWaits().filter(
      (wait) => wait.endedBy === "signal" && isWithin(point, wait.point),
    );
    const skipped = this.unrequested().filter((work) =>
      [...point].every((name) => work.point.has(name) || this.#isSleepInstead(name, work)),
    );
    return [...skipped, ...signalled].map(({ statement }) => statement.name);
  }

  /** Whether all unrequested work, and these waits, had surely ended before this point. */
  isBeyondUnrequested(point: Point, waits: readonly Recorded[] = []): boolean {
    const received = [...point].flatMap((name) => this.history.get(name) ?? []);
    return [...this.unrequested(), ...waits].every((step) => {
      const later = received.filter((each) => each.point.has(step.statement.name));
      return this.#isMapBesideSleep(step, point) ? later.some(isWork) : later.length > 0;
    });
  }

  /**
   * If code that lacks a map has ended a sleep in its place, both ends may have one position. Then
   * the waits that follow do not show which of them they came after.
   */
  #isMapBesideSleep(step: Recorded, point: Point): boolean {
    if (step.statement.is !== "map") return false;
    return [...point].some((name) => this.#isSleepInstead(name, step));
  }

  /** A sleep of code that lacks the work does not take a workflow past that work. */
  #isSleepInstead(name: string, work: Recorded): boolean {
    if (this.requests.get(name)?.statement.is !== "sleep" || work.beside.has(name)) return false;
    return !this.history.get(name)?.beside.has(work.statement.name);
  }

  #ignored(): Recorded[] {
    return [...this.history.values()].filter(({ statement }) => !this.requests.has(statement.name));
  }
}

/** Whether a handler has received all results of one point at the other one too. */
export function isWithin(one: Point, other: Point): boolean {
  return [...one].every((name) => other.has(name));
}

/** Whether a request is for a step, a child or a map. */
export function isWork({ statement }: Request): boolean {
  return "effect" in statement;
}
