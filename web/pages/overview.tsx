import { useMemo } from "preact/hooks";
import { byCause, type CauseGroup } from "../../src/base/collections/by-cause.ts";
import type { Concern, Overview } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { Answer, Command, CommandTemplate, Heading, Tile } from "../parts/basics.tsx";
import { confirmWith } from "../parts/confirm.tsx";
import { buttonOf, Help } from "../parts/help.tsx";
import { allowedRemedy, FoldedCommand, RemedyButton } from "../parts/remedy-button.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { linkTo, may, past } from "../state.ts";
import { secondary } from "./loaded.ts";
import { QueueTable } from "./queues.tsx";

/** The end of advice that a command follows. */
const LEADS_TO_COMMAND = /(, (run|as in))?: $/;

/** The state of the system, starting with what needs attention. */
export function OverviewPage() {
  const overview = useAnswer("overview", {});
  return (
    <>
      <Heading>Overview</Heading>
      <Answer of={overview}>
        {({ concerns, waiting, running, slots, scheduled, failed, workers, nodes }) => (
          <div class="glance">
            <Concerns of={concerns} />
            <div class="tiles">
              <Tile
                name="Waiting"
                value={waiting}
                link={linkTo("tasks", undefined, { tab: "waiting" })}
              />
              <Tile
                name="Running"
                value={running}
                of={slots}
                link={linkTo("tasks", undefined, { tab: "running" })}
              />
              <Tile
                name="Scheduled"
                value={scheduled}
                link={linkTo("tasks", undefined, { tab: "scheduled" })}
              />
              <Tile name="Failed" value={failed} link={linkTo("errors")} />
              <Tile name="Workers" value={workers} link={linkTo("workers")} />
              {nodes && <NodesTile of={nodes} />}
            </div>
          </div>
        )}
      </Answer>
      {typeof secondary.value === "object" && <secondary.value.Work />}
      <h2>Queues</h2>
      <Answer
        of={overview}
        isEmpty={({ queues }) => queues.length === 0}
        empty={
          <>
            No queues yet. The first task creates one: <CommandTemplate text="etask enqueue NAME" />
          </>
        }
      >
        {({ queues }) => <QueueTable rows={queues} />}
      </Answer>
    </>
  );
}

function NodesTile({
  of: { total, rebooting, down, failing },
}: {
  readonly of: Required<Overview>["nodes"];
}) {
  const more = Object.entries({ rebooting, down, failing }).flatMap(([status, count]) =>
    count ? `${count} ${status}` : [],
  );
  return <Tile name="Nodes" value={total} more={more.join(", ")} link={linkTo("nodes")} />;
}

/** The worst first, as they were when the page was opened: each keeps its place and its button. */
function Concerns({ of }: { readonly of: readonly Concern[] }) {
  // Without any buttons, the list may follow every change.
  const subject = of.some(({ reason, dismiss, remedy }) => reason ?? dismiss ?? remedy)
    ? "held"
    : of.map(keyOf).join();
  const groups = byCause(of, keyOf);
  // A row that turns out to be a consequence moves under its cause, unless a button could move.
  const layout = of.some(hasButton) ? "" : of.flatMap((each) => (each.causedBy ? keyOf(each) : []));
  const { standing, renew } = useStill(`${past.value} ${subject} ${layout}`, groups, ({ cause }) =>
    keyOf(cause),
  );
  const first = standing[0]?.item;
  // Decided once, because a row that changed its size would move the others.
  const isGrave = useMemo(() => first && levelOf(first) === "error", [first && keyOf(first.cause)]);
  if (of.length === 0) return <p class="note good">Nothing needs attention.</p>;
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

/** An older server sends no key. */
function keyOf({ key, text }: Concern): string {
  return key ?? text;
}

function hasButton({ dismiss, reason }: Concern): boolean {
  return Boolean(dismiss ?? reason?.limit) || reason?.code === "paused";
}

function levelOf({ cause, consequences }: CauseGroup<Concern>): Concern["level"] {
  return consequences.some(({ level }) => level === "error") ? "error" : cause.level;
}

function ConcernRow({
  of: { item: group, isGone },
}: {
  readonly of: Standing<CauseGroup<Concern>>;
}) {
  const [item, level] = [group.cause, levelOf(group)];
  const { text, brief = text, advice, command, link, reason, queue = "", dismiss } = item;
  const [what, why] = shortId(brief).split(/(?<=\.) (.*)/s);
  const words = command && advice?.endsWith(command) ? advice.slice(0, -command.length) : advice;
  const remedy = allowedRemedy(item);
  const help = !remedy && reason && advice === reason.remedy ? reason : undefined;
  const isFolded = Boolean(remedy ?? (help && buttonOf(help)));
  return (
    <li class={isGone ? "outdated" : level}>
      <div>
        <strong>{link ? <a href={`#/${link}`}>{what}</a> : what}</strong>
        {why && <p class="cause">{why}</p>}
        {remedy && words && <p class="cause">{words.replace(LEADS_TO_COMMAND, ".")}</p>}
      </div>
      <span class="remedy">
        {remedy && <RemedyButton of={remedy} />}
        {help && <Help of={help} queue={queue} staysInPlace />}
        {!remedy && !help && (
          <>
            {words}
            {command && <Command text={command} />}
          </>
        )}
        {dismiss && past.value === undefined && may("remove") && (
          <button type="button" disabled={isGone} onClick={() => confirmDismiss(dismiss)}>
            Dismiss
          </button>
        )}
      </span>
      {isFolded && command && <FoldedCommand text={command} />}
      {group.consequences.length > 0 && <Consequences of={group} />}
      {isGone && <span class="outcome">Outdated</span>}
    </li>
  );
}

/** The first sentence of each. Only tasks that have ended need a remedy of their own. */
function Consequences({ of: { cause, consequences } }: { readonly of: CauseGroup<Concern> }) {
  // The error that a sentence starts with is left out if the cause has named it.
  const lineOf = ({ text }: Concern) =>
    shortId(text)
      .replace(/(?<=\.) .*/s, "")
      .replace(/^.*: (?=(at least )?\d)/, (lead) =>
        cause.code?.startsWith("failures-on") || cause.text.startsWith(lead) ? "" : lead,
      );
  return (
    <div class="consequences">
      <h3>As a result</h3>
      {consequences.map((each) => (
        <div key={keyOf(each)}>
          <a href={`#/${each.link}`}>{lineOf(each)}</a>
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
