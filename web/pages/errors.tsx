import type { ErrorGroup } from "../../src/client/index.ts";
import { actOnAll } from "../acting.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Heading } from "../parts/basics.tsx";
import { confirm } from "../parts/confirm.tsx";
import { Renew, type Standing, useStill } from "../parts/still.tsx";
import { Ago } from "../parts/time.tsx";
import { linkTo, may, past, route, setQuery } from "../state.ts";
import { Tasks } from "./tasks.tsx";

/** `retrying`: its tasks have not ended. */
type Shown = ErrorGroup & { readonly retrying?: { readonly atLeast: boolean } };

/** Failures, grouped by similarity. */
export function ErrorsPage() {
  const text = route.value.query.get("text") ?? "";
  const errors = useAnswer("errors", { text });
  const { groups: failed = [], retrying } = errors.answer ?? {};
  const atLeast = retrying?.complete === false;
  const groups: readonly Shown[] = [
    ...(retrying?.groups ?? []).map((each) => ({
      ...each,
      key: `retrying ${each.key}`,
      retrying: { atLeast },
    })),
    ...failed,
  ];
  const subject = `${text} ${past.value}`;
  const { standing, added, renew } = useStill(subject, groups, ({ key }) => key);
  return (
    <>
      <Heading>Errors</Heading>
      <form class="filters" onSubmit={(event) => event.preventDefault()}>
        <label>
          Find
          <input
            type="search"
            value={text}
            onChange={({ currentTarget: { value } }) => setQuery({ text: value || undefined })}
          />
        </label>
        <Renew text={added > 0 ? `${added} new` : ""} renew={renew} />
      </form>
      <Answer
        of={errors}
        isEmpty={({ complete }) => standing.length === 0 && complete}
        empty={text ? "No failure matches." : "There are no failed tasks."}
      >
        {({ looked, complete }) => (
          <>
            {!complete && (
              <p class="faint">
                Based on the first {looked.toLocaleString("en")} failed tasks.{" "}
                <a href={linkTo("tasks", undefined, { state: "failed", text })}>
                  Search all of them
                </a>
              </p>
            )}
            <ul class="errors">
              {standing.map((each) => (
                <Group key={each.item.key} of={each} />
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
  const errors = useAnswer("errors", {});
  const groups = errors.answer?.groups.filter(({ key }) => key === group) ?? [];
  const { standing } = useStill(`${group} ${past.value}`, groups, ({ key }) => key);
  const [{ item: found, isGone } = { item: undefined, isGone: true }] = standing;
  return (
    <>
      <Heading aside={found && <RetryGroup of={found} isGone={isGone} />}>
        {found?.error ?? "Error"}
      </Heading>
      <Answer of={errors}>
        {() =>
          found ? (
            <div class="errors">
              <p class="bad">{found.message}</p>
              <p>
                {isGone ? "None left" : found.count.toLocaleString("en")} of <Where of={found} />
              </p>
              <Trend of={found} />
            </div>
          ) : (
            <p class="note">No failed task is in this group.</p>
          )
        }
      </Answer>
      <Tasks group={group} />
    </>
  );
}

function Where({ of: { name, queues, first, last } }: { readonly of: ErrorGroup }) {
  return (
    <>
      <a href={linkTo("kind", name)}>{name}</a> in {queues.join(", ")}; last <Ago at={last} />,
      first <Ago at={first} />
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
  of: { key, name, error, message, count },
  isGone = false,
}: {
  readonly of: ErrorGroup;
  readonly isGone?: boolean;
}) {
  if (!may("retry") || past.value !== undefined) return null;
  const retry = async () => {
    const title = `Retry ${count.toLocaleString("en")} failed tasks?`;
    const text = `All ${name} tasks that failed with ${error}: ${message}`;
    if ((await confirm({ title, text, yes: "Retry all" })) === undefined) return;
    await actOnAll({ action: "retryGroup", group: key, skipWarnings: true }, "retried");
  };
  return (
    <button type="button" disabled={isGone} onClick={retry}>
      Retry all
    </button>
  );
}

function Group({ of: { item: group, isGone } }: { readonly of: Standing<Shown> }) {
  const { key, name, error, message, count, retrying } = group;
  const tasks = retrying
    ? linkTo("tasks", undefined, { tab: "scheduled", name })
    : linkTo("error", key);
  return (
    <li class={isGone ? "gone" : ""}>
      <div>
        <p class="bad">
          <strong>{error}</strong> {message}
        </p>
        <p class="faint">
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
        <RetryGroup of={group} isGone={isGone} />
      )}
    </li>
  );
}
