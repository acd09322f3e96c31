/** Rules 10 and 12, and the exception of rule 6: what a manual retry forgets. */

import { isDeepStrictEqual } from "node:util";
import type { Ending } from "./api.ts";
import { unplace } from "./model-since.ts";
import type { Fact } from "./simulation.ts";

export const errorOf = ({ outcome }: Fact): unknown =>
  outcome && "error" in outcome ? outcome.error : undefined;

export const causes = (error: unknown): unknown[] =>
  error instanceof Error ? [error, ...causes(error.cause)] : [];

/** The same with the parts of an `AggregateError`, as from `Promise.any`. */
export const failuresIn = (error: unknown): unknown[] =>
  causes(error).flatMap((cause) => [cause, ...(Object(cause).errors ?? [])]);

const hasSucceeded = ({ outcome, result }: Fact): boolean =>
  result !== undefined || (outcome !== undefined && "value" in outcome);

/** Only functions and tasks have a result before it is delivered. */
const hasStoredSuccess = (fact: Fact): boolean =>
  hasSucceeded(fact) &&
  (fact.position !== undefined || fact.kind === "function" || fact.kind === "task");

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
  const [end, position] = [from.stamp ?? Infinity, from.position ?? Infinity];
  const races = facts.filter((fact) => fact.winner && (fact.position ?? 0) > position);
  // A task whose input is another step is requested early, and starts without the handler.
  const isLater = ({ event, began, isChained }: Fact) =>
    began !== undefined && (event >= position || (isChained && began > end));
  const restarts = (loser: Fact) =>
    loser.winner === undefined &&
    !hasStoredSuccess(loser) &&
    (loser.lostIn === undefined || races.includes(loser.lostIn));
  return [
    from,
    ...facts.filter(isLater),
    ...races,
    ...races.flatMap(({ losers = [] }) => losers.filter(restarts)),
  ];
}

/** Prepares the facts for a manual retry. */
export function forget(facts: Map<string, Fact>, ending: Ending, from: string | undefined): void {
  const all = [...facts.values()];
  const undone = all.filter(({ undone }) => undone && "value" in undone);
  const gone = new Set([
    ...undone.filter((fact) => !errorOf(fact)),
    ...(from === undefined ? [] : following(all, facts.get(from) as Fact)),
  ]);
  for (const fact of all) if (fact.lostIn && gone.has(fact.lostIn)) delete fact.lostIn;
  const remaining = all.filter((fact) => !gone.has(fact));
  rerun(remaining, keptFailures(remaining, ending, from));
  // A failure that was undone is forgotten only if it runs again.
  for (const fact of undone) if (!fact.outcome) gone.add(fact);
  if (ending.state === "succeeded") remaining.forEach(afterSuccess);
  for (const { cleanup, winner } of all) if (cleanup && !winner) gone.add(cleanup);
  for (const { cleanup } of gone) if (cleanup) gone.add(cleanup);
  for (const [name, fact] of facts) if (gone.has(fact)) facts.delete(name);
  unplace([...facts.values()]);
}

/** A success is final for the steps that stay. The others can still lose a race and be undone. */
function afterSuccess(fact: Fact): void {
  const stays = fact.outcome ?? fact.result ?? fact.lostIn;
  if (stays && fact.clearedAt === undefined) delete fact.undo;
  if (stays || !fact.undone || "value" in fact.undone) return;
  [fact.undoing, fact.undone, fact.clearedAt] = [undefined, undefined, undefined];
}

const isStepFailure = (error: unknown): boolean => Object(error).code === "STEP_FAILED";

/** Rule 10: the failures that stay. */
function keptFailures(facts: readonly Fact[], ending: Ending, from: string | undefined): Fact[] {
  const fatal = failuresIn(ending.state === "failed" ? ending.error : undefined);
  const steps = facts.filter(
    ({ kind, passesOn }) => kind !== "race" && kind !== "cleanup" && !passesOn,
  );
  const failures = steps.filter(
    (fact) => isStepFailure(errorOf(fact)) || hasCollectedFailures(fact),
  );
  const succeeded = steps.filter(hasStoredSuccess);
  const isBuiltUpon = ({ position }: Fact, by: readonly Fact[]) =>
    position !== undefined && by.some(({ event }) => event >= position);
  const kept = failures.filter(
    (fact) => isBuiltUpon(fact, succeeded) && !fatal.includes(errorOf(fact)),
  );
  if (from !== undefined || ending.state === "cancelled" || fatal.some(isStepFailure)) return kept;
  const again = failures.filter((fact) => !kept.includes(fact) && !fact.lostIn);
  const firm = again.length > 0 ? succeeded.filter((fact) => !again.includes(fact)) : [];
  const handled = succeeded.flatMap(({ after }) => after);
  return kept.filter((fact) => isBuiltUpon(fact, firm) || handled.includes(errorOf(fact)));
}

/** Rule 10: all other failures run again. */
function rerun(facts: readonly Fact[], kept: readonly Fact[]): void {
  const runsAgain = (error: unknown) => isStepFailure(error) && !kept.map(errorOf).includes(error);
  const stillLost = ({ lostIn }: Fact) => lostIn !== undefined && !reopened(lostIn);
  const reopened = (race: Fact): boolean =>
    failuresIn(errorOf(race)).some(runsAgain) && !stillLost(race);
  const forgotten = facts.filter((fact) => {
    if (stillLost(fact)) return false;
    if (fact.winner) return reopened(fact);
    if (hasCollectedFailures(fact)) return !kept.includes(fact);
    // A deadline that was never delivered is set again, to the same time.
    return runsAgain(errorOf(fact)) || (fact.due !== undefined && fact.position === undefined);
  });
  // An open wait gets its whole timeout again, unless rule 6 reopens its race.
  const keepsDeadlines = (race: Fact) => forgotten.includes(race);
  for (const fact of forgotten) if (fact.races && !fact.races.some(keepsDeadlines)) delete fact.due;
  for (const fact of facts) if (fact.lostIn && forgotten.includes(fact.lostIn)) delete fact.lostIn;
  for (const fact of forgotten) {
    Object.assign(fact, {
      outcome: undefined,
      position: undefined,
      winner: undefined,
      losers: undefined,
    });
  }
}
