/** Makes a random program from a seed. */

import type { Random } from "../../../src/base/values/random.ts";
import type { TryOptions } from "./api.ts";
import type { Dated, Leaf, Node, Part, Program, Sending, Undo, Work } from "./program.ts";

/** Times at which the engine changes its ways. */
const THRESHOLDS = [10, 20, 250, 250, 500, 500, 1_000, 1_000, 5_000];
const ODD_NAMES = ["a/b", "ü 日 🙂", " ", "..", "%2F#?", "\n", "__proto__", '"', "x".repeat(990)];
const SIGNALS = ["yes", "no"];

/** How likely a program is to use rules 11 to 14, at each place where it could. */
export interface Shares {
  readonly undo: number;
  readonly again: number;
  readonly since: number;
  readonly ask: number;
}

export interface Flavour {
  /** Whether there are waits that are no steps. */
  readonly plain: boolean;
  /** See {@link Program.timed}. */
  readonly timed: boolean;
  /** For a manual retry: more failures, and no work that outlives its workflow. */
  readonly failing: boolean;
  /**
   * Tasks outlive the run that has started them: there are more children, their work may ignore its
   * signal, and most undos are theirs, so that the workflow ends without waiting for them.
   */
  readonly lingering?: boolean;
  /** Most sleeps and waits of the outermost workflow end at dates, and there are more of them. */
  readonly dates?: boolean;
  readonly shares?: Shares;
}

class Generator {
  readonly #random: Random;
  readonly #flavour: Flavour;
  #ids = 0;
  #leaves = 0;
  #inChild = false;
  waits = 0;

  constructor(random: Random, flavour: Flavour) {
    this.#random = random;
    this.#flavour = flavour;
  }

  chance(share: number): boolean {
    return this.#random.next() < share;
  }

  /** Draws no number without shares, so that such a seed keeps its program. */
  uses(feature: keyof Shares): boolean {
    const { shares } = this.#flavour;
    return shares !== undefined && this.chance(shares[feature]);
  }

  int(min: number, max: number): number {
    return min + Math.floor(this.#random.next() * (max - min + 1));
  }

  pick<const T>(choices: readonly T[]): T {
    return choices[this.int(0, choices.length - 1)] as T;
  }

  some<T>(min: number, max: number, make: () => T): T[] {
    return Array.from({ length: this.int(min, max) }, make);
  }

  ms(): number {
    return this.chance(0.4) ? this.pick(THRESHOLDS) + this.int(-1, 1) : this.int(30, 1_500);
  }

  id(letter: string): string {
    this.#ids += 1;
    return `${letter}${this.#ids}`;
  }

  work(id = this.id("w"), failShare = 0.12): Work {
    const { failing, timed, lingering } = this.#flavour;
    const fails = timed && this.chance(failShare * (failing ? 2 : 1));
    return {
      id,
      ms: this.chance(0.1) ? 0 : this.ms(),
      ...(fails && { fails: this.pick([1, 1, 2, 9]) }),
      ...(fails && failing && this.chance(0.8) && { heals: true }),
      ...((!failing || lingering) && this.chance(0.2) && { stubborn: true }),
    };
  }

  tryOptions(work: Work): TryOptions {
    const soft = Math.max(10, this.ms());
    const limited = this.#flavour.timed && this.chance(0.15);
    return {
      ...(this.chance(work.fails || limited ? 0.5 : 0.05) && {
        retry: { attempts: this.int(2, 3), backoff: "constant", delay: this.ms() },
      }),
      ...(limited && { timeout: this.chance(0.5) ? soft : { soft, hard: soft + this.ms() } }),
    };
  }

  /** Its id begins with "f", because it is a function. */
  undo(step: string): { undo?: Undo } {
    if (!this.uses("undo")) return {};
    if (this.#flavour.lingering && !this.#inChild && this.chance(0.85)) return {};
    const work = this.work(`fu${step}`, this.#flavour.failing ? 0.1 : 0.15);
    const { retry } = this.tryOptions(work);
    // Draws no number, so that a seed keeps the rest of its program.
    const ifUnsure = work.ms % 3 === 1;
    return { undo: { work, ...(retry && { retry }), ...(ifUnsure && { ifUnsure }) } };
  }

  /** Some dates are before the workflow's creation. */
  date(): Dated {
    if (!this.#flavour.dates || this.#inChild || this.chance(0.2)) return {};
    return { date: this.chance(0.15) ? -this.ms() : this.ms() + this.pick([0, 0, 1_000]) };
  }

  laps(): { laps?: number } {
    return this.uses("again") ? { laps: this.pick([2, 2, 3]) } : {};
  }

  /** Waits for a signal and answers it: at once, after another node, or twice. */
  question(depth: number): Node {
    const id = this.id("s");
    const signal = this.pick(["yes", ...SIGNALS]);
    const timeout = this.chance(0.5) && { timeout: this.ms() };
    this.waits += 1;
    this.#leaves += 1;
    const answer = (): Node => ({
      id: this.id("n"),
      kind: this.chance(0.25) ? "refuse" : "answer",
      signal,
      ...(this.chance(0.3) && { as: id }),
    });
    const nodes: Node[] = [{ id, name: id, kind: "wait", signal, ...timeout }];
    if (this.chance(0.4)) nodes.push(this.node(depth - 1));
    nodes.push(answer());
    if (this.chance(0.1)) nodes.push(answer());
    return { id: this.id("n"), kind: "sequence", nodes };
  }

  /** A race in which a branch that has done something is likely to lose. */
  contest(depth: number): Node {
    const nodes = [this.leaf(0, ["wait", "sleep", "map"]), this.node(depth - 1)];
    const slow: Node = { id: this.id("n"), kind: "sequence", nodes };
    return { id: this.id("n"), kind: "branches", nodes: [slow, this.node(depth - 1)] };
  }

  /** New code before or after old code. */
  addition(depth: number): Node {
    const added: Node = { id: this.id("n"), kind: "since", body: this.leaf(0) };
    const old = this.node(depth - 1);
    const nodes = this.chance(0.6) ? [added, old] : [old, added];
    return { id: this.id("n"), kind: "sequence", nodes };
  }

  leaf(depth: number, without: readonly Leaf["kind"][] = []): Leaf {
    const kinds = [
      ...(["step", "step", "step", "step", "step", "run", "run", "sleep", "sleep"] as const),
      ...(["sleep", "wait", "wait", "wait", "map", "chained", "canvas", "child"] as const),
      ...(this.#flavour.dates ? (["sleep", "sleep", "wait", "wait", "wait", "wait"] as const) : []),
    ].filter((kind) => {
      if (kind === "wait" && (this.#inChild || !this.#flavour.timed)) return false;
      return !without.includes(kind) && (kind !== "child" || depth > 0);
    });
    const undoable = this.uses("undo") && this.chance(0.5);
    const isChild = this.#flavour.lingering && kinds.includes("child") && this.chance(0.4);
    const kind = isChild
      ? "child"
      : this.pick(undoable ? (["step", "step", "run"] as const) : kinds);
    const id = this.id(kind === "step" ? "f" : "s");
    const base = { id, name: this.chance(0.1) ? `${this.pick(ODD_NAMES)}${id}` : id };
    const works = (min: number, max: number) => this.some(min, max, () => this.work());
    this.#leaves += 1;
    switch (kind) {
      case "step":
      case "run": {
        // A task that is stopped at once may not have begun its snooze before the retry.
        const { shares, failing } = this.#flavour;
        const snooze = !(shares && failing) && this.chance(0.08) && { snooze: this.ms() };
        const work = { ...this.work(id, 0.25), ...snooze };
        return { ...base, kind, work, options: this.tryOptions(work), ...this.undo(id) };
      }
      case "sleep":
        return { ...base, kind, ms: this.ms(), ...this.date() };
      case "wait": {
        this.waits += 1;
        const timeout = this.chance(0.65) && { timeout: this.ms() };
        return {
          ...base,
          kind,
          signal: this.pick(["yes", ...SIGNALS]),
          ...timeout,
          ...this.date(),
        };
      }
      case "chained":
        return { ...base, kind, works: works(2, 3), ...this.undo(id) };
      case "canvas": {
        const form = this.pick(["chain", "group", "chord"]);
        return { ...base, kind, form, works: works(3, 3), ...this.undo(id) };
      }
      case "map": {
        const options = {
          ...(this.chance(0.6) && { open: this.int(1, 2) }),
          ...(this.chance(0.3) && { chunk: 2 }),
          ...(this.chance(0.5) && { failures: this.pick(["stop", "collect", "collect"]) }),
        };
        return { ...base, kind, works: works(this.chance(0.1) ? 0 : 2, 4), options };
      }
      case "child": {
        const outer = this.#inChild;
        this.#inChild = true;
        const nodes = [this.leaf(0), this.node(depth - 1)];
        this.#inChild = outer;
        const body: Node = { id: this.id("n"), kind: "sequence", nodes };
        return { ...base, kind, body, ...this.undo(id), ...this.laps() };
      }
    }
  }

  /** A node without a step. */
  stepless(): Node {
    const throws = this.#flavour.timed && this.chance(0.3);
    return { id: this.id("n"), kind: throws ? "throw" : "value" };
  }

  listRace(id: string, kind: "ctx.race" | "Promise.race", depth: number): Node {
    // The rules say what becomes of a bare wait in a Promise.race only if a step wins it.
    const allBare = this.chance(0.6);
    const without: Leaf["kind"][] = ["chained"];
    if (!allBare && kind === "Promise.race") without.push("wait");
    const parts = this.some(2, 3, () =>
      allBare || this.chance(0.4)
        ? { bare: this.leaf(depth, without) }
        : { helper: this.node(depth) },
    );
    if (this.chance(0.6)) return { id, kind, parts };
    const part = this.int(0, parts.length - 1);
    const chosen = parts[part] as Part;
    const isTask = "bare" in chosen && !["step", "sleep", "wait"].includes(chosen.bare.kind);
    const early = (isTask && kind === "ctx.race") || this.chance(0.15);
    const between = this.chance(0.3) ? this.stepless() : this.leaf(0);
    return { id, kind, parts, again: { part, between, early } };
  }

  node(depth: number): Node {
    const { plain, timed } = this.#flavour;
    if (plain && this.chance(0.2)) return { id: this.id("n"), kind: "plain", ms: this.ms() };
    if (depth >= 0 && this.#leaves < 7) {
      if (!this.#inChild && this.uses("ask")) return this.question(depth);
      if (this.uses("undo") && this.chance(0.2)) return this.contest(depth);
      if (this.uses("since")) return this.addition(depth);
    }
    if (depth <= 0 || this.#leaves >= 7 || this.chance(0.2)) return this.leaf(depth);
    const id = this.id("n");
    const inner = () => this.node(depth - 1);
    const calm = ["sequence", "then", "finally", "Promise.all", "ctx.all"] as const;
    const kind = this.pick([
      ...calm,
      "Promise.allSettled",
      ...(timed ? (["catch", "catch", "catch", "wrap", "Promise.any", "sequence"] as const) : []),
      ...(timed ? (["branches", "branches", "branches", "branches"] as const) : []),
      ...(timed ? (["ctx.race", "ctx.race", "Promise.race"] as const) : []),
    ]);
    const orStepless = (share: number) => (this.chance(share) ? this.stepless() : inner());
    switch (kind) {
      case "sequence":
      case "then":
        return { id, kind, nodes: [inner(), orStepless(0.1)] };
      case "catch":
      case "finally":
        return { id, kind, body: inner(), handler: orStepless(0.3) };
      case "wrap":
        return { id, kind, body: inner() };
      case "branches":
        return { id, kind, nodes: this.some(2, 3, () => orStepless(0.06)) };
      case "ctx.race":
      case "Promise.race":
        return this.listRace(id, kind, depth - 1);
      default: {
        const part = () =>
          this.chance(0.5) ? { bare: this.leaf(depth - 1) } : { helper: inner() };
        return { id, kind, parts: this.some(2, 3, part) };
      }
    }
  }
}

export function generate(random: Random, flavour: Flavour): Program {
  const make = new Generator(random, flavour);
  const nodes = make.some(1, 3, () => make.node(3));
  const laps = make.laps();
  // Most programs succeed, and would undo nothing.
  if (!laps.laps && make.uses("undo") && make.chance(0.6)) {
    nodes.push({ id: make.id("n"), kind: "throw" });
  }
  const body: Node = { id: "n0", kind: "sequence", nodes };
  const signals = make
    .some(make.waits, make.waits * 2 + Math.min(make.waits, 1), () => ({
      at: make.chance(0.3) ? make.int(1, 200) : make.int(200, 4_000),
      name: make.pick(["yes", ...SIGNALS]),
      value: make.id("v"),
      ...(make.chance(0.4) && { id: make.pick(["a", "b"]) }),
    }))
    .sort((a, b) => a.at - b.at);
  const { timed, shares } = flavour;
  if (shares === undefined) return { body, signals, timed };
  const asking = (one: Sending): Sending => {
    if (make.chance(0.25)) return one;
    // The rules do not say what becomes of a question with the id of a plain signal.
    const id = one.id !== undefined && { id: `ask ${one.id}` };
    return { ...one, ...id, ask: make.chance(0.2) ? make.ms() : 20_000 };
  };
  return { body, signals: signals.map(asking), timed, ...laps, notesIds: true };
}
