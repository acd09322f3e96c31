/** The cards of what needs attention. */
import { useMemo } from "preact/hooks";
import { byCause, type CauseGroup } from "../../src/base/collections/by-cause.ts";
import type { Concern } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { shortId } from "../ids.ts";
import { Command, CommandTemplate } from "../parts/basics.tsx";
import { confirmWith } from "../parts/confirm.tsx";
import { tasksText } from "../parts/filters.tsx";
import { buttonOf, Help } from "../parts/help.tsx";
import { allowedRemedy, FoldedCommand, RemedyButton } from "../parts/remedy-button.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { linkTo, linkToTask, may, past } from "../state.ts";

const SEVERITIES = ["critical", "high", "medium", "low"] as const;

/** The worst first, as they were when the page was opened: each keeps its place and its button. */
export function Concerns({
  of: all,
  failed,
}: {
  readonly of: readonly Concern[];
  readonly failed: number;
}) {
  const of = all.filter((each) => !isRepeated(each, all));
  // Without any buttons, the list may follow every change.
  const subject = of.some(({ reason, dismiss, remedy }) => reason ?? dismiss ?? remedy)
    ? "held"
    : of.map(keyOf).join();
  const groups = byCause(of, keyOf).sort((a, b) => rankOf(a) - rankOf(b));
  // A row that turns out to be a consequence moves under its cause, unless a button could move.
  const layout = of.some(hasButton) ? "" : of.flatMap((each) => (each.causedBy ? keyOf(each) : []));
  const { standing, renew } = useStill(`${past.value} ${subject} ${layout}`, groups, ({ cause }) =>
    keyOf(cause),
  );
  const first = standing[0]?.item;
  // Decided once, because a row that changed its size would move the others.
  const isGrave = useMemo(() => first && rankOf(first) === 0, [first && keyOf(first.cause)]);
  if (of.length === 0) return <NoConcerns failed={failed} />;
  const isOutdated = standing.some(({ item }, index) => item !== groups[index]);
  return (
    <section aria-labelledby="attention">
      <div class="above">
        <h2 id="attention">Needs attention</h2>
        <Renew text={isOutdated ? "Refresh" : ""} renew={renew} />
      </div>
      <ul class={isGrave ? "concerns grave" : "concerns"}>
        {standing.map((each) => (
          <ConcernRow key={keyOf(each.item.cause)} of={each} />
        ))}
      </ul>
    </section>
  );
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

/** The card about the unknown outcome of a task already says that it has failed. */
function isRepeated({ code, task }: Concern, all: readonly Concern[]): boolean {
  if (code !== "failed" || task === undefined) return false;
  return all.some((other) => other.code === "outcome-unknown" && other.task === task);
}

/** An older server sends no key. */
function keyOf({ key, text }: Concern): string {
  return key ?? text;
}

function hasButton({ dismiss, reason }: Concern): boolean {
  return Boolean(dismiss ?? reason?.limit) || reason?.code === "paused";
}

/** A cause is as grave as the worst that follows from it. */
function rankOf({ cause, consequences }: CauseGroup<Concern>): number {
  const ranks = [cause, ...consequences].map(({ level, severity }) =>
    SEVERITIES.indexOf(severity ?? (level === "error" ? "high" : "medium")),
  );
  return Math.min(...ranks);
}

function linkOf({ task, link = "health" }: Concern): string {
  return task === undefined ? `#/${link}` : linkToTask(task);
}

function headlineOf({ text, headline = text }: Concern): string {
  return shortId(headline);
}

function ConcernRow({
  of: { item: group, isGone },
}: {
  readonly of: Standing<CauseGroup<Concern>>;
}) {
  const item = group.cause;
  const { cause, details = [], hint, advice, command, task, reason, queue = "", dismiss } = item;
  const [severity, link, remedy] = [SEVERITIES[rankOf(group)], linkOf(item), allowedRemedy(item)];
  const help = !remedy && reason && advice === reason.remedy && buttonOf(reason) && reason;
  // The page of a task that has failed has the buttons for it.
  const isFolded = Boolean(remedy || help || (task && (dismiss || item.code === "failed")));
  const more = [...details.map(shortId), ...(isFolded && hint ? [hint] : [])].join(" ");
  return (
    <li class={isGone ? "outdated" : severity}>
      <div>
        <span class="hidden">Severity: {severity}. </span>
        <strong>
          <a href={link}>{headlineOf(item)}</a>
        </strong>
        {cause && <p>{shortId(cause)}</p>}
        {more && <p class="faint">{more}</p>}
        {!isFolded && <Advice of={item} />}
      </div>
      <span class="remedy">
        {task !== undefined && <a href={link}>Open task</a>}
        {remedy && <RemedyButton of={remedy} />}
        {help && <Help of={help} queue={queue} staysInPlace />}
        {dismiss && past.value === undefined && may("remove") && (
          <button type="button" disabled={isGone} onClick={() => confirmDismiss(dismiss)}>
            Dismiss
          </button>
        )}
      </span>
      {isFolded && command && <FoldedCommand text={command} />}
      {group.consequences.length > 0 && <Consequences of={group.consequences} />}
      {isGone && <span class="outcome">Outdated</span>}
    </li>
  );
}

/** Advice for which the page has no button. */
function Advice({ of: { advice, command, reason } }: { readonly of: Concern }) {
  if (!advice) return null;
  const words = command && advice.endsWith(command) ? advice.slice(0, -command.length) : advice;
  const isTemplate = words === reason?.remedy;
  return (
    <p class="advice">
      {isTemplate ? <CommandTemplate text={words} /> : words}{" "}
      {command && <Command text={command} />}
    </p>
  );
}

/** The headline of each. Only tasks that have ended need a remedy of their own. */
function Consequences({ of: consequences }: { readonly of: readonly Concern[] }) {
  return (
    <div class="consequences">
      <h3>As a result</h3>
      {consequences.map((each) => (
        <div key={keyOf(each)}>
          <a href={linkOf(each)}>{headlineOf(each)}</a>
          {each.command && (each.code === "failed" || each.code === "expired") && (
            <AfterFix of={each} command={each.command} />
          )}
        </div>
      ))}
    </div>
  );
}

function AfterFix({ of, command }: { readonly of: Concern; readonly command: string }) {
  const remedy = allowedRemedy(of);
  return (
    <>
      {" "}
      After the fix: {remedy ? <RemedyButton of={remedy} /> : <Command text={command} />}
      {remedy && <FoldedCommand text={command} />}
    </>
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
