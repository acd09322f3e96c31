import type { ErrorGroup } from "../../src/client/index.ts";
import { notice, skippedText } from "../acting.ts";
import { actOnAll, tryOut } from "../acting-on-many.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Heading } from "../parts/basics.tsx";
import { SAFE_ONLY } from "../parts/bulk.tsx";
import { askAboutCautioned } from "../parts/cautioned.tsx";
import { confirm } from "../parts/confirm.tsx";
import { RangePicker, rangeText } from "../parts/range.tsx";
import { SortBy } from "../parts/sorting.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { Ago } from "../parts/time.tsx";
import { hasRange, linkInRange, may, past, range, route, setQuery } from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** `retrying`: its tasks have not ended. */
type Shown = ErrorGroup & { readonly retrying?: { readonly atLeast: boolean } };

const ORDERS = [
  ["newest", "Newest"],
  ["size", "Size"],
] as const;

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
      key: `retrying ${each.key}`,
      retrying: { atLeast },
    })),
    ...failed,
  ];
  if (sort === "size") groups.sort((a, b) => b.count - a.count);
  const subject = JSON.stringify([text, sort, range.value, past.value]);
  const when = rangeText(range.value);
  const { standing, added, renew } = useStill(subject, groups, ({ key }) => key);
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
                <Group key={each.item.key} of={each} text={text} />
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
  const errors = useAnswer("errors", range.value);
  const groups = errors.answer?.groups.filter(({ key }) => key === group) ?? [];
  const subject = JSON.stringify([group, range.value, past.value]);
  const { standing } = useStill(subject, groups, ({ key }) => key);
  const [{ item: found, isGone } = { item: undefined, isGone: true }] = standing;
  return (
    <>
      <Heading aside={found && <RetryGroup of={found} isGone={isGone} />}>
        {found?.error ?? "Error"}
      </Heading>
      <RangePicker />
      <Answer of={errors}>
        {() =>
          found ? (
            <div class="errors" data-routine={found.routine}>
              <p class="bad">{found.message}</p>
              <p>
                {isGone ? "None left" : found.count.toLocaleString("en")} of <Where of={found} />
              </p>
              <Trend of={found} />
            </div>
          ) : (
            <p class="note">No failed task is in this group{rangeText(range.value)}.</p>
          )
        }
      </Answer>
      <Tasks group={group} />
    </>
  );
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

function RetryGroup({
  of: { key, name, error, message, count, first, last },
  text: search,
  isGone = false,
}: {
  readonly of: ErrorGroup;
  /** The search that has found the group. */
  readonly text?: string;
  readonly isGone?: boolean;
}) {
  if (!may("retry") || past.value !== undefined) return null;
  const retry = async () => {
    const which = search ? ` match “${search}” and` : "";
    const when = rangeText(range.value);
    const text = `All ${name} tasks that${which} failed${when} with an error like ${error}: ${message}`;
    // The times of the failures that were counted, which do not move while the dialog is open.
    const counted = { text: search, ...(hasRange.value && { since: first, until: last }) };
    const request = { action: "retryGroup", group: key, ...counted, ...SAFE_ONLY } as const;
    const would = await tryOut(request);
    if (!would) return;
    if (would.done === 0 && would.warned?.length) {
      notice.value = { text: `0 retried.${skippedText(would)}`, bad: true };
      return askAboutCautioned(would);
    }
    const safe = Math.max(would.done, count - (would.warned?.length ?? 0));
    const title = `Retry ${safe.toLocaleString("en")} failed ${safe === 1 ? "task" : "tasks"}?`;
    const details = skippedText(would) && <p>{skippedText(would)}</p>;
    if ((await confirm({ title, text, details, yes: "Retry all" })) === undefined) return;
    await askAboutCautioned(await actOnAll(request, "retried"));
  };
  return (
    <button type="button" disabled={isGone} onClick={retry}>
      Retry all
    </button>
  );
}

function Group({
  of: { item: group, isGone },
  text,
}: {
  readonly of: Standing<Shown>;
  readonly text: string;
}) {
  const { key, name, error, message, count, retrying } = group;
  const tasks = retrying
    ? linkInRange("tasks", undefined, { tab: "scheduled", name })
    : linkInRange("error", key);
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
      </div>
      <Trend of={group} />
      <span class="count">
        {isGone ? "–" : `${count.toLocaleString("en")}${retrying?.atLeast ? "+" : ""}`}
      </span>
      {retrying ? (
        <span class="state scheduled">will be retried</span>
      ) : (
        <RetryGroup of={group} text={text} isGone={isGone} />
      )}
    </li>
  );
}
