/** Random workflows, as data. `changes.ts` makes their second versions. */
import type { Chance } from "../engine/chance.ts";

/** The methods that request work: `ctx.step`, `ctx.run` and `ctx.map`. */
export const WORK_KINDS = ["step", "child", "map"] as const;

/** A step, a child or a map. */
export interface Work {
  readonly is: (typeof WORK_KINDS)[number];
  readonly name: string;
  /** What it does for the user. It stays the same when the work is renamed or replaced. */
  readonly effect: string;
  readonly ms: number;
  /** A map ignores this. */
  readonly hasUndo: boolean;
  readonly fails: "never" | "once" | "always";
}

/** A sleep, or a wait with that timeout. */
export interface Sleep {
  readonly is: "sleep";
  readonly name: string;
  readonly ms: number;
  readonly takesSignal?: boolean;
  /** The handler leaves it out once its time is over. */
  readonly isGuarded?: boolean;
}

/** I/O outside of steps. One that `declines` becomes slow for good; `recovers` is the reverse. */
export interface Query {
  readonly is: "query";
  readonly speed: "quick" | "varies" | "declines" | "recovers";
  /** The handler returns if somebody has deleted the user, or if its own work has had an effect. */
  readonly returnsOn?: "deletion" | { readonly effect: string };
}

/** A statement of a handler. */
export type Statement =
  | Work
  | Sleep
  | Query
  | { readonly is: "all"; readonly branches: readonly Block[] }
  | { readonly is: "try"; readonly body: Block; readonly refund: Work; readonly rethrows: boolean }
  | { readonly is: "since"; readonly name: string; readonly fresh: Block; readonly old: Block }
  | { readonly is: "throw" }
  | { readonly is: "return" };

/** Statements that run one after the other. */
export type Block = readonly Statement[];

/** Makes random statements with unique names. */
export class Author {
  readonly chance: Chance;
  #names: number;

  /** The numbers in its names are above `taken`. */
  constructor(chance: Chance, taken = 0) {
    this.chance = chance;
    this.#names = taken;
  }

  name(prefix: string): string {
    this.#names += 1;
    return `${prefix}${this.#names}`;
  }

  /** A whole handler. Each part ends with a sleep, so that deploys find it unfinished. */
  handler(): Block {
    const last: Work = { ...this.work(), fails: this.chance.happens(0.3) ? "always" : "never" };
    return [this.#part(), this.sleep(), this.#part(), this.sleep(), last].flat();
  }

  work(): Work {
    const { chance } = this;
    const name = this.name("work");
    return {
      is: chance.happens(0.5) ? "step" : chance.pick(WORK_KINDS),
      name,
      effect: name,
      ms: chance.pick([0, 20, 400]),
      hasUndo: chance.happens(0.35),
      fails: chance.happens(0.1) ? chance.pick(["once", "always"] as const) : "never",
    };
  }

  sleep(): Statement {
    const ms = this.chance.pick([300, 1_000, 2_000]);
    const takesSignal = ms === 2_000;
    return { is: "sleep", name: this.name(takesSignal ? "wait" : "sleep"), ms, takesSignal };
  }

  #part(): Block {
    const { chance } = this;
    const body: Block = chance.happens(0.3)
      ? [{ is: "all", branches: [this.#sequence(), this.#sequence()] }]
      : this.#sequence();
    if (chance.happens(0.7)) return body;
    return [{ is: "try", body, refund: this.work(), rethrows: chance.happens(0.5) }];
  }

  #sequence(): Block {
    const length = 1 + this.chance.below(2);
    return Array.from({ length }, () => (this.chance.happens(0.15) ? this.sleep() : this.work()));
  }
}

/** The work, sleeps and waits of a block, on all of its paths. */
export function stepsOf(block: Block): (Work | Sleep)[] {
  return block.flatMap((each) => {
    if (each.is === "all") return stepsOf(each.branches.flat());
    if (each.is === "try") return stepsOf([...each.body, each.refund]);
    if (each.is === "since") return stepsOf([...each.fresh, ...each.old]);
    return "ms" in each ? [each] : [];
  });
}

/** A block in one line. */
export function blockText(block: Block): string {
  return `{ ${block.map(statementText).join("; ")} }`;
}

function statementText(statement: Statement): string {
  switch (statement.is) {
    case "throw":
    case "return":
      return statement.is;
    case "sleep": {
      const { name, ms, takesSignal, isGuarded } = statement;
      return `${takesSignal ? "wait" : "sleep"} ${name} ${ms}${isGuarded ? " unless over" : ""}`;
    }
    case "query": {
      const { speed, returnsOn } = statement;
      const cause = typeof returnsOn === "object" ? returnsOn.effect : returnsOn;
      return `query ${speed}${cause ? ` returns on ${cause}` : ""}`;
    }
    case "all":
      return `all ${statement.branches.map(blockText).join(" ")}`;
    case "try": {
      const { body, refund, rethrows } = statement;
      return `try ${blockText(body)} catch ${blockText([refund])}${rethrows ? " rethrow" : ""}`;
    }
    case "since":
      return `if ${statement.name} ${blockText(statement.fresh)} else ${blockText(statement.old)}`;
    default: {
      const { is, name, hasUndo, fails } = statement;
      const undo = hasUndo && is !== "map" ? " with undo" : "";
      return `${is} ${name}${undo}${fails === "never" ? "" : ` fails ${fails}`}`;
    }
  }
}
