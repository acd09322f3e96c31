/** A card of the overview: what happened, its cause, one next step, and what follows from it. */
import type { Concern } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { type Alike, type Card, keyOf, rankOf, SEVERITIES, sharedList } from "../cards.ts";
import { shortId } from "../ids.ts";
import { AdvisedCommand, NextStep } from "../parts/advice.tsx";
import { Caution, confirmWith } from "../parts/confirm.tsx";
import { tasksText } from "../parts/filters.tsx";
import { buttonOf, Help } from "../parts/help.tsx";
import { allowedRemedy, RemedyButton } from "../parts/remedy-button.tsx";
import type { Standing } from "../parts/still.tsx";
import { linkTo, linkToTask, may, past } from "../state.ts";

/** One card. If it has several findings, the first speaks for all. */
export function ConcernCard({ of: { item: card, isGone } }: { readonly of: Standing<Card> }) {
  const { alike, consequences } = card;
  const [first] = alike;
  const severity = SEVERITIES[rankOf(card)];
  const isSingle = alike.length === 1;
  return (
    <li class={isGone ? "outdated" : severity}>
      <div>
        <span class="hidden">Severity: {severity}. </span>
        <strong>
          <Headline of={alike} />
        </strong>
        {first.cause && <p>{shortId(first.cause)}</p>}
        <NextStep of={first} />
      </div>
      <span class="remedy">
        <TasksLink of={alike} />
        {isSingle && <Buttons of={first} staysInPlace />}
      </span>
      {isSingle ? <OwnCommand of={first} /> : <Members of={alike} isStepShown />}
      {consequences.length > 0 && (
        <div class="consequences">
          <h3>As a result</h3>
          {consequences.map((each) => (
            <Consequence key={keyOf(each[0])} of={each} />
          ))}
        </div>
      )}
      {isGone && <span class="outcome">Outdated</span>}
    </li>
  );
}

function linkOf(alike: Alike): string {
  const [{ task, link = "health" }] = alike;
  const list = alike.length > 1 && sharedList(alike);
  if (list) return linkTo("tasks", undefined, { ...list });
  return task === undefined ? `#/${link}` : linkToTask(task);
}

function Headline({ of: alike }: { readonly of: Alike }) {
  const [{ text, headline = text, list, label }] = alike;
  const count = alike.reduce((sum, { subject }) => sum + (subject?.count ?? 1), 0);
  const total = list ? `${tasksText(count)} in all` : `and ${alike.length - 1} more like it`;
  const end = alike.length > 1 ? ` (${total}).` : ".";
  return (
    <>
      <a href={linkOf(alike)}>{shortId(headline).replace(/\.$/, end)}</a>
      {label && <span class="faint"> {count === 1 ? label : `Such as ${label}`}</span>}
    </>
  );
}

/** Leads to the task of a finding, or to a list of the tasks of all. */
function TasksLink({ of: alike }: { readonly of: Alike }) {
  const [{ task }] = alike;
  if (alike.length === 1 && task !== undefined) return <a href={linkToTask(task)}>Open task</a>;
  const list = sharedList(alike);
  if (!list) return null;
  return <a href={linkTo("tasks", undefined, { ...list })}>Show tasks</a>;
}

/** The reason of a finding, if its button does what the finding advises. */
function helpOf({ reason, command, commandTemplate = command }: Concern) {
  if (!reason || commandTemplate !== reason.remedy || !buttonOf(reason)) return undefined;
  // The card shows the caution itself.
  const { caution: _caution, ...help } = reason;
  return help;
}

function Buttons({
  of: concern,
  staysInPlace = false,
}: {
  readonly of: Concern;
  readonly staysInPlace?: boolean;
}) {
  const { caution, queue = "", dismiss } = concern;
  const remedy = allowedRemedy(concern);
  const help = !remedy && helpOf(concern);
  return (
    <>
      {remedy && <RemedyButton of={remedy} caution={caution} />}
      {help && <Help of={help} queue={queue} staysInPlace={staysInPlace} />}
      {dismiss && past.value === undefined && may("remove") && (
        <button type="button" onClick={() => confirmDismiss(dismiss)}>
          Dismiss
        </button>
      )}
    </>
  );
}

/** Whether its tasks have ended, so that they need a person even after the cause is fixed. */
function hasEnded({ code, dismiss }: Concern): boolean {
  return dismiss !== undefined || code === "failed" || code === "expired";
}

function OwnCommand({ of: concern }: { readonly of: Concern }) {
  // The page of a task that has ended has the buttons for it.
  const hasButton =
    allowedRemedy(concern) ?? helpOf(concern) ?? (concern.task && hasEnded(concern));
  return <AdvisedCommand of={concern} isFolded={Boolean(hasButton)} />;
}

/** Each finding with its own actions. A next step that they share is said once. */
function Members({
  of: alike,
  isStepShown,
}: {
  readonly of: Alike;
  readonly isStepShown: boolean;
}) {
  const [first] = alike;
  return (
    <details class="folded members">
      <summary>Findings and their actions</summary>
      {!isStepShown && <NextStep of={first} />}
      {alike.map((each) => (
        <div key={keyOf(each)} class="member">
          <div>
            <Headline of={[each]} />
            {(each.hint !== first.hint || each.caution !== first.caution) && <NextStep of={each} />}
          </div>
          <span class="remedy">
            <Buttons of={each} />
          </span>
          <OwnCommand of={each} />
        </div>
      ))}
    </details>
  );
}

/** The card's next step is that of the cause. Only tasks that have ended need actions too. */
function Consequence({ of: alike }: { readonly of: Alike }) {
  const [first] = alike;
  const hasOwnActions = alike.length === 1 && hasEnded(first);
  // Paused workflows need a fix of their own, whatever else is wrong with their release.
  const isPaused = first.code === "replay-failed";
  return (
    <div class="member">
      <div>
        <Headline of={alike} />
        {hasOwnActions && <Caution text={first.caution} />}
        {isPaused && first.cause && <p>{shortId(first.cause)}</p>}
        {isPaused && <NextStep of={first} />}
      </div>
      <span class="remedy">
        <TasksLink of={alike} />
        {hasOwnActions && allowedRemedy(first) && <span class="faint">After the fix:</span>}
        {hasOwnActions && <Buttons of={first} />}
      </span>
      {hasOwnActions && <AdvisedCommand of={first} isFolded />}
      {alike.length > 1 && <Members of={alike} isStepShown={isPaused} />}
    </div>
  );
}

async function confirmDismiss(task: string): Promise<void> {
  const given = await confirmWith({
    title: `Dismiss the finding about ${shortId(task)}`,
    text: "Nothing is retried or undone, and you will not be reminded of this failure again.",
    yes: "Dismiss",
    fields: [],
  });
  if (given !== undefined) act({ action: "dismiss", task }, "dismissed");
}
