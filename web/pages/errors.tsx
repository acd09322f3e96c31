import type { ErrorGroup, ErrorMessage } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Heading } from "../parts/basics.tsx";
import { retryMany } from "../parts/bulk-retry.tsx";
import { RangePicker, rangeText } from "../parts/range.tsx";
import { SortBy } from "../parts/sorting.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { Ago } from "../parts/time.tsx";
import {
  hasRange,
  linkHere,
  linkInRange,
  linkToTask,
  may,
  past,
  range,
  route,
  setQuery,
} from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** `retrying`: its tasks have not ended. */
type Shown = ErrorGroup & { readonly retrying?: { readonly atLeast: boolean } };

const ORDERS = [
  ["newest", "Newest"],
  ["size", "Size"],
] as const;

/** An error can have two groups: of tasks that have failed, and of those that will be retried. */
function placeOf({ key, retrying }: Shown): string {
  return retrying ? `retrying ${key}` : key;
}

/** Failures, grouped by similarity. */
export function ErrorsPage() {
  const text = route.value.query.get("text") ?? "";
  // The server refuses any other order.
  const sort = (route.value.query.get("sort") || "newest") as "newest" | "size";
  const errors = useAnswer("errors", { text, sort, ...range.value });
  const { groups: failed = [], retrying } = errors.answer ?? {};
  const atLeast = retrying?.complete === false;
  const groups: Shown[] = [
    ...(retrying?.groups ?? []).map((each) => ({
      ...each,
      retrying: { atLeast },
    })),
    ...failed,
  ];
  if (sort === "size") groups.sort((a, b) => b.count - a.count);
  const subject = JSON.stringify([text, sort, range.value, past.value]);
  const when = rangeText(range.value);
  const { standing, added, renew } = useStill(subject, groups, placeOf);
  return (
    <>
      <Heading aside={<RangePicker />}>Errors</Heading>
      <p class="faint">
        Tasks that have failed or will be retried. A failed workflow counts once, without its steps.
      </p>
      <form class="filters" onSubmit={(event) => event.preventDefault()}>
        <label>
          Find
          <input
            type="search"
            value={text}
            onChange={({ currentTarget: { value } }) => setQuery({ text: value || undefined })}
          />
        </label>
        <SortBy orders={ORDERS} chosen={sort} />
        <Renew text={added > 0 ? `${added} new` : ""} renew={renew} />
      </form>
      <Answer
        of={errors}
        isEmpty={({ complete }) => standing.length === 0 && complete}
        empty={text ? `No failure matches${when}.` : `There are no failed tasks${when}.`}
      >
        {({ looked, complete }) => (
          <>
            {!complete && (
              <p class="faint">
                Based on the first {looked.toLocaleString("en")} failed tasks.{" "}
                <a href={linkInRange("tasks", undefined, { state: "failed", text })}>
                  Search all of them
                </a>
              </p>
            )}
            <ul class="errors">
              {standing.map((each) => (
                <Group key={placeOf(each.item)} of={each} text={text} isPartial={!complete} />
              ))}
            </ul>
          </>
        )}
      </Answer>
    </>
  );
}

/** One group of failures: how they are spread over time, and its tasks. */
export function ErrorPage({ group }: { readonly group: string }) {
  const { query } = route.value;
  const [text, isRetrying] = [query.get("text") ?? "", query.get("tab") === "scheduled"];
  const errors = useAnswer("errors", { text, group, ...range.value });
  const list = isRetrying ? errors.answer?.retrying : errors.answer;
  const groups = list?.groups.filter(({ key }) => key === group) ?? [];
  const subject = JSON.stringify([group, text, isRetrying, range.value, past.value]);
  const { standing } = useStill(subject, groups, ({ key }) => key);
  const [{ item: found, isGone } = { item: undefined, isGone: true }] = standing;
  const action = isRetrying ? (
    <WillBeRetried />
  ) : (
    found && <RetryGroup of={found} text={text} isGone={isGone} isPartial={!list?.complete} />
  );
  return (
    <>
      <Heading aside={action}>{found?.error ?? "Error"}</Heading>
      <RangePicker />
      {text && (
        <p class="faint">
          Only failures that match “{text}”.{" "}
          <a href={linkHere({ text: undefined, cursor: undefined })}>Show the whole group</a>
        </p>
      )}
      <Answer of={errors}>
        {() =>
          found ? (
            <div class="errors" data-routine={found.routine}>
              <p class="bad">{found.message}</p>
              <p>
                {isGone ? "None left" : found.count.toLocaleString("en")} of <Where of={found} />
              </p>
              {!isGone && (
                <Messages
                  of={found}
                  text={text}
                  isPartial={!list?.complete}
                  mayRetry={!isRetrying}
                />
              )}
              <Trend of={found} />
            </div>
          ) : (
            <p class="note">
              No {isRetrying ? "task" : "failed task"} is in this group{rangeText(range.value)}.
            </p>
          )
        }
      </Answer>
      <Tasks group={group} />
    </>
  );
}

function WillBeRetried() {
  return <span class="state scheduled">will be retried</span>;
}

function Where({ of: { name, label, queues, first, last } }: { readonly of: ErrorGroup }) {
  return (
    <>
      <a href={linkInRange("kind", name)}>{name}</a> in {queues.join(", ")}; last <Ago at={last} />
      {label && (
        <>
          {" "}
          (<strong dir="auto">{label}</strong>)
        </>
      )}
      , first <Ago at={first} />
    </>
  );
}

function Trend({ of: { count, times } }: { readonly of: ErrorGroup }) {
  const most = Math.max(...times);
  return (
    <span class="spark" role="img" aria-label={`${count} in total, ${times.at(-1)} recently`}>
      {times.map((value, index) => (
        <i key={String(index)} style={{ height: `${(value / most) * 100}%` }} />
      ))}
    </span>
  );
}

/** A group as a search has found it. */
interface Found {
  readonly of: ErrorGroup;
  /** The search. */
  readonly text: string;
  /** Not all failed tasks were read, so the group may have more. */
  readonly isPartial: boolean;
}

/** Retries the tasks of a group, or `only` those with one of its messages. */
function retryGroup({ of: group, text: search, isPartial }: Found, only?: ErrorMessage) {
  const { key, name, error, messages = [], first, last } = group;
  const which = search ? ` match “${search}” and` : "";
  const like = `${error}: ${(only ?? group).message}`;
  const when = rangeText(range.value);
  const text = `All ${name} tasks that${which} failed${when} with an error like ${like}`;
  const details = !only && messages.length > 0 && (
    <ul class="plan">
      {messages.map(({ message, count }) => (
        <li key={message}>
          {count.toLocaleString("en")} × {message}
        </li>
      ))}
    </ul>
  );
  // The times of the failures that were counted, which do not move while the dialog is open.
  const counted = { text: search, ...(hasRange.value && { since: first, until: last }) };
  const request = { action: "retryGroup", group: key, message: only?.message, ...counted } as const;
  return retryMany(request, ({ count }) => {
    const number = `${count.toLocaleString("en")}${isPartial ? " or more" : ""}`;
    const title = `Retry ${number} failed ${number === "1" ? "task" : "tasks"}?`;
    return { title, text, details, yes: only ? "Retry these" : "Retry all" };
  });
}

function canRetry(): boolean {
  return may("retry") && past.value === undefined;
}

function RetryGroup({ isGone, ...found }: Found & { readonly isGone: boolean }) {
  if (!canRetry()) return null;
  return (
    <button type="button" disabled={isGone} onClick={() => retryGroup(found)}>
      Retry all
    </button>
  );
}

/** The distinct messages of a mixed group. They are folded away if none of them repeats. */
function Messages({ mayRetry, ...found }: Found & { readonly mayRetry: boolean }) {
  const { messages = [], count: total } = found.of;
  if (messages.length === 0) return null;
  const others = messages.reduce((rest, { count }) => rest - count, total);
  return (
    <details class="messages" open={messages.some(({ count }) => count > 1)}>
      <summary>Different messages</summary>
      {messages.map((each) => (
        <p key={each.message}>
          <strong>{each.count.toLocaleString("en")} ×</strong>
          <a href={linkToTask(each.example)}>{each.message}</a>
          {mayRetry && canRetry() && (
            <button type="button" class="quiet" onClick={() => retryGroup(found, each)}>
              Retry these
            </button>
          )}
        </p>
      ))}
      {others > 0 && <p class="faint">{others.toLocaleString("en")} with other messages</p>}
    </details>
  );
}

function Group({
  of: { item: group, isGone },
  text,
  isPartial,
}: {
  readonly of: Standing<Shown>;
  readonly text: string;
  readonly isPartial: boolean;
}) {
  const { key, error, message, count, retrying } = group;
  const tasks = linkInRange("error", key, { text, tab: retrying && "scheduled" });
  return (
    <li class={isGone ? "gone" : ""} data-routine={group.routine}>
      <div>
        <p class="bad">
          <strong>{error}</strong> {message}
        </p>
        <p class="faint">
          {group.routine && "Routine error of "}
          <Where of={group} />; <a href={tasks}>see its tasks</a>
        </p>
        {!isGone && <Messages of={group} text={text} isPartial={isPartial} mayRetry={!retrying} />}
      </div>
      <Trend of={group} />
      <span class="count">
        {isGone ? "–" : `${count.toLocaleString("en")}${retrying?.atLeast ? "+" : ""}`}
      </span>
      {retrying ? (
        <WillBeRetried />
      ) : (
        <RetryGroup of={group} text={text} isGone={isGone} isPartial={isPartial} />
      )}
    </li>
  );
}
