/**
 * Acts with few features. In a world that has all of them, each is too rare to meet a fault. The
 * features are read from the acts themselves, so a new kind of act or option takes part at once.
 */
import type { Chance } from "../engine/chance.ts";
import { type Act, planAct, type Uses } from "../world/acts.ts";

/** Options that every enqueue has, or that change little. */
const USUAL = ["queue", "priority", "retention", "id"];
/** Acts that make sense only together. */
const GROUPS = [/schedule|trigger/, /^(pause|resume)$/, /^retry/, /^(wait|watch)$/];
/** Enough acts to show every feature. */
const SAMPLE = 400;
const ENQUEUES = 0.6;
const TRIES_MAX = 2_000;

/** Returns a function that plans the next act, like `planAct`. */
export function focusedActs(chance: Chance, uses: Uses): () => Act {
  const draw = (isWanted: (act: Act) => boolean): Act => {
    for (let tries = 1; ; tries += 1) {
      // An act that is dropped must not leave its id behind.
      const trial = { ...uses, ids: [...uses.ids], schedules: [...uses.schedules] };
      const act = planAct(chance, trial);
      if (!isWanted(act) && tries < TRIES_MAX) continue;
      Object.assign(uses, trial);
      return act;
    }
  };
  const scratch = { ...uses, ids: [], schedules: [] };
  const sample = Array.from({ length: SAMPLE }, () => planAct(chance, scratch));
  const some = (count: number, all: readonly string[]) =>
    Array.from({ length: count }, () => chance.pick([...new Set(all)]));
  const traits = some(2, sample.flatMap(traitsOf));
  // Workflows have most of the product's code.
  if (chance.happens(0.4)) traits.push("flow", "flow");
  const groups = some(3, sample.filter(({ kind }) => kind !== "enqueue").map(groupOf));
  return () => {
    const group = chance.happens(ENQUEUES) ? undefined : chance.pick(groups);
    if (group) return draw((act) => groupOf(act) === group);
    const trait = chance.pick(traits);
    return draw((act) => traitsOf(act).includes(trait));
  };
}

function traitsOf(act: Act): readonly string[] {
  if (act.kind !== "enqueue") return [];
  return [act.name, ...Object.keys(act.options).filter((option) => !USUAL.includes(option))];
}

function groupOf({ kind }: Act): string {
  return String(GROUPS.find((group) => group.test(kind)) ?? kind);
}
