/** Rules 10 and 12, and the exception of rule 6: what a manual retry forgets. */

import { isDeepStrictEqual } from "node:util";
import type { Ending } from "./api.ts";
import { unplace } from "./model-since.ts";
import type { Fact } from "./simulation.ts";

export const errorOf = ({ outcome }: Fact): unknown =>
  outcome && "error" in outcome ? outcome.error : undefined;

export const causes = (error: unknown): unknown[] =>
  error instanceof Error ? [error, ...causes(error.cause)] : [];

const hasSucceeded = ({ outcome, result }: Fact): boolean =>
  result !== undefined || (outcome !== undefined && "value" in outcome);

const hasCollectedFailures = ({ outcome }: Fact): boolean =>
  outcome !== undefined && "value" in outcome && Object(outcome.value).failed > 0;

/** From the guide: a map takes a new list only if that is the same for all that has succeeded. */
export function inputsOfMap(fact: Fact, given: readonly unknown[]): readonly unknown[] {
  const stored = (fact.input ?? given) as readonly unknown[];
  const fits = [...fact.results.keys()].every((at) => isDeepStrictEqual(stored[at], given[at]));
  const inputs = fits ? given : stored;
  fact.input = inputs;
  return inputs;
}

/** Rule 12: the steps that a retry from this one forgets, and the races that it reopens. */
function following(facts: readonly Fact[], from: Fact): Fact[] {
  const end = from.stamp ?? Number.POSITIVE_INFINITY;
  const races = facts.filter(({ winner, stamp = 0 }) => winner && stamp > end);
  return [
    from,
    ...facts.filter(({ began = 0 }) => began > end),
    ...races,
    ...races.flatMap(({ losers = [] }) => losers.filter((loser) => !hasSucceeded(loser))),
  ];
}

/** Prepares the facts for a manual retry. */
export function forget(facts: Map<string, Fact>, ending: Ending, from: string | undefined): void {
  const all = [...facts.values()];
  const gone = new Set([
    ...all.filter(({ undone }) => undone && "value" in undone),
    ...(from === undefined ? [] : following(all, facts.get(from) as Fact)),
  ]);
  for (const fact of all) if (fact.lostIn && gone.has(fact.lostIn)) delete fact.lostIn;
  rerun(
    all.filter((fact) => !gone.has(fact)),
    ending,
  );
  for (const { cleanup, winner } of all) if (cleanup && !winner) gone.add(cleanup);
  for (const { cleanup } of gone) if (cleanup) gone.add(cleanup);
  for (const [name, fact] of facts) if (gone.has(fact)) facts.delete(name);
  if (gone.size > 0) unplace([...facts.values()]);
}

/** Rule 10. */
function rerun(facts: readonly Fact[], ending: Ending): void {
  const fatal = causes(ending.state === "failed" ? ending.error : undefined);
  const handled = facts
    .filter((fact) => fact.place !== undefined && !fact.winner && errorOf(fact) === undefined)
    .filter(({ kind }) => kind !== "cleanup")
    .flatMap(({ after }) => after);
  const runsAgain = (error: unknown) =>
    (error as { code?: string } | undefined)?.code === "STEP_FAILED" &&
    (fatal.includes(error) || !handled.includes(error));
  const stillLost = ({ lostIn }: Fact) => lostIn !== undefined && !reopened(lostIn);
  const reopened = (race: Fact): boolean =>
    causes(errorOf(race)).some(runsAgain) && !stillLost(race);
  const forgotten = facts.filter((fact) => {
    if (stillLost(fact)) return false;
    if (fact.winner) return reopened(fact);
    if (hasCollectedFailures(fact)) return true;
    // A deadline that was never delivered is set again, to the same time.
    return runsAgain(errorOf(fact)) || (fact.due !== undefined && fact.place === undefined);
  });
  // An open wait gets its whole timeout again, unless its race is reopened.
  for (const fact of forgotten) if (fact.races && !fact.races.some(reopened)) delete fact.due;
  for (const fact of facts) if (fact.lostIn && forgotten.includes(fact.lostIn)) delete fact.lostIn;
  for (const fact of forgotten) {
    Object.assign(fact, {
      outcome: undefined,
      place: undefined,
      winner: undefined,
      losers: undefined,
    });
  }
}
