/** Variants of a random workflow that do I/O outside of steps, or whose deploys change waits. */
import type { Chance } from "../engine/chance.ts";
import { edited, type Versioned, withEditedWait } from "./changes.ts";
import { Author, type Block, type Query, type Statement, stepsOf } from "./program.ts";

/** Half of the variants with queries never change. */
const QUERY_CHANGES = [0, 0, 0, 1, 1, 2];
const SPEEDS = ["quick", "quick", "varies", "varies", "declines"] as const;

/** Returns a variant of the first version, and a second version for it. */
export function themed({ name, versions: [plain] }: Versioned, chance: Chance): Versioned {
  const author = new Author(chance, 100);
  if (chance.happens(0.6)) {
    const first = withQueries([...racingQueries(author), ...plain], chance);
    return edited(name, first, chance.pick(QUERY_CHANGES), author);
  }
  const first = withLongWaits(plain, chance);
  return { name, versions: [first, withEditedWait(first, author)], changes: 1 };
}

/** Sometimes, two branches whose queries end in another order in a replay. */
function racingQueries(author: Author): Block {
  if (author.chance.happens(0.7)) return [];
  const query = (speed: Query["speed"]): Query => ({
    is: "query",
    speed: author.chance.pick([speed, "varies"]),
  });
  const early = [query("declines"), author.work(), author.work(), author.sleep()];
  return [{ is: "all", branches: [early, [query("recovers"), author.work()]] }];
}

/** Puts a query at the top, and others before some statements. Only the first can return early. */
function withQueries(block: Block, chance: Chance): Block {
  const at = chance.happens(0.7) ? 0 : chance.below(block.length);
  const effects = stepsOf(block.slice(at)).flatMap((each) => ("effect" in each ? each.effect : []));
  const returnsOn = chance.pick([
    undefined,
    "deletion",
    "deletion",
    { effect: chance.pick(effects) },
  ] as const);
  const query = (): Query => ({ is: "query", speed: chance.pick(SPEEDS) });
  const add = (each: Statement) => (chance.happens(0.25) ? [query(), each] : [each]);
  const guard = { ...query(), ...(returnsOn && { returnsOn }) };
  return [...rewritten(block.slice(0, at), add), guard, ...rewritten(block.slice(at), add)];
}

/** Makes most sleeps into waits that outlast a deploy, and lets the clock guard some. */
function withLongWaits(block: Block, chance: Chance): Block {
  return rewritten(block, (each) => {
    if (each.is !== "sleep") return [each];
    const ms = chance.pick([1_000, 2_500, 4_000]);
    return [{ ...each, ms, takesSignal: chance.happens(0.6), isGuarded: chance.happens(0.3) }];
  });
}

/** Replaces each simple statement, also in branches and in the body of a `try`. */
function rewritten(block: Block, replace: (statement: Statement) => Block): Block {
  return block.flatMap((each) => {
    if (each.is === "try") return [{ ...each, body: rewritten(each.body, replace) }];
    if (each.is !== "all") return replace(each);
    return [{ ...each, branches: each.branches.map((branch) => rewritten(branch, replace)) }];
  });
}
