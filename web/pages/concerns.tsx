/** The part of the overview that says what needs attention. */
import { useMemo, useRef } from "preact/hooks";
import type { Concern, Overview, RoutineStreak } from "../../src/client/index.ts";
import { type Card, cardsOf, keyOf, rankOf, stillOpen } from "../cards.ts";
import { tasksText } from "../parts/filters.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { linkTo, past } from "../state.ts";
import { ConcernCard } from "./concern-card.tsx";

/** The cards as they were when the page was opened: each keeps its place and its button. */
export function Concerns({
  of: { concerns: all, failed, routineStreaks = [] },
}: {
  readonly of: Pick<Overview, "concerns" | "failed" | "routineStreaks">;
}) {
  const of = all.filter((each) => !isRepeated(each, all));
  // Without any buttons, the list may follow every change.
  const subject = of.some(({ reason, dismiss, remedy }) => reason ?? dismiss ?? remedy)
    ? "held"
    : of.map(keyOf).join();
  const latest = useRef<readonly Card[]>([]);
  const cards = cardsOf(of, latest.current);
  latest.current = cards;
  // A card that turns out to be a consequence moves under its cause, unless a button could move.
  const layout = of.some(hasButton) ? "" : of.flatMap((each) => (each.causedBy ? keyOf(each) : []));
  const { standing, renew } = useStill(`${past.value} ${subject} ${layout}`, cards, ({ id }) => id);
  const first = standing[0]?.item;
  // Decided once, because a card that changed its size would move the others.
  const isGrave = useMemo(() => first && rankOf(first) === 0, [first?.id]);
  const streaks = routineStreaks.map((each) => <Streak key={each.name} of={each} />);
  if (of.length === 0)
    return streaks.length > 0 ? <div>{streaks}</div> : <NoConcerns failed={failed} />;
  const isOutdated = standing.some(({ item }, index) => item !== cards[index]);
  return (
    <section aria-labelledby="attention">
      <div class="above">
        <h2 id="attention">Needs attention</h2>
        <Renew text={isOutdated ? "Refresh" : ""} renew={renew} />
      </div>
      <ul class={isGrave ? "concerns grave" : "concerns"}>
        {standing.map((each) => (
          <ConcernCard key={each.item.id} of={unlessOpen(each, of)} />
        ))}
      </ul>
      {streaks}
    </section>
  );
}

/** A card whose findings have only moved to another card is not struck out. */
function unlessOpen(standing: Standing<Card>, concerns: readonly Concern[]): Standing<Card> {
  const [first, ...others] = standing.isGone ? stillOpen(standing.item, concerns) : [];
  if (!first) return standing;
  return { item: { ...standing.item, alike: [first, ...others] }, isGone: false };
}

/** Old failures are no alarm, but somebody may still have to retry them. */
function NoConcerns({ failed }: { readonly failed: number }) {
  if (failed === 0) return <p class="note good">Nothing needs attention.</p>;
  return (
    <p class="note">
      No current problems.{" "}
      <a href={linkTo("tasks", undefined, { tab: "failed" })}>{tasksText(failed)} failed earlier</a>
      .
    </p>
  );
}

function Streak({ of: { name, count } }: { readonly of: RoutineStreak }) {
  // Not the tab Failed, which omits the steps of workflows.
  const link = linkTo("tasks", undefined, { name, state: "failed" });
  return (
    <p class="note">
      No {name} task has succeeded lately:{" "}
      <a href={link}>{tasksText(count)} failed with a routine error</a>.
    </p>
  );
}

/** The card about the unknown outcome of a task already says that it has failed. */
function isRepeated({ code, task }: Concern, all: readonly Concern[]): boolean {
  if (code !== "failed" || task === undefined) return false;
  return all.some((other) => other.code === "outcome-unknown" && other.task === task);
}

/** Whether it has a button that acts without a question. */
function hasButton({ reason }: Concern): boolean {
  return Boolean(reason?.limit) || reason?.code === "paused";
}
