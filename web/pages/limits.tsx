import type { LimitAnswer, LimitList } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { Answer, Heading, Table } from "../parts/basics.tsx";
import { Field } from "../parts/filters.tsx";
import { Numbers } from "../parts/numbers.tsx";
import { useStill } from "../parts/still.tsx";
import { Ago, durationText, Since } from "../parts/time.tsx";
import { linkTo, past, route } from "../state.ts";
import { LimitActions } from "./limit-actions.tsx";
import { type Allowed, allowsText, mostWaiting, tasksText, timeText } from "./limit-text.ts";

type Limit = LimitList["rows"][number];
type Detail = LimitAnswer["limit"];
type Key = Detail["perKey"][number];
type Pause = Limit["paused"][number];

/** All limits with their current usage. */
export function LimitsPage() {
  const limits = useAnswer("limits", {});
  return (
    <>
      <Heading>Limits</Heading>
      <Answer
        of={limits}
        isEmpty={({ rows }) => rows.length === 0}
        empty={
          <>
            No task has a limit. <code>{"limit: { running: 2 }"}</code> in a task's definition lets
            two run at once.
          </>
        }
      >
        {({ rows, more }) => (
          <>
            <Table label="Limits" head={["Limit", "Allows", "In use", "Waiting", "State"]}>
              {rows.map((each) => (
                <tr key={each.limit}>
                  <th scope="row">
                    <a href={linkTo("limit", each.limit)}>{each.limit}</a>
                  </th>
                  <td>
                    {allowsText(each)}
                    {each.keyed && <span class="faint"> for each key</span>}
                  </td>
                  <td class="number">{usedText(each)}</td>
                  <td class="number">{each.waiting.toLocaleString("en")}</td>
                  <td>
                    <LimitState of={each} />
                  </td>
                </tr>
              ))}
            </Table>
            {more && <p class="faint">There are more. To list all, run: etask limits list</p>}
          </>
        )}
      </Answer>
    </>
  );
}

function usedText({ kind, used, usedExact }: Limit): string {
  return kind === "ready" ? "–" : `${used.toLocaleString("en")}${usedExact ? "" : "+"}`;
}

function LimitState({ of: limit }: { readonly of: Limit }) {
  const { paused, keyed } = limit;
  const all = paused.find(({ key }) => key === undefined);
  if (all) return <PauseState of={all} />;
  if (paused.length > 0) {
    const keys = paused.length === 1 ? "1 key" : `${paused.length} keys`;
    return <span class="state scheduled paused">{keys} paused</span>;
  }
  return <Room of={limit} isSum={keyed} />;
}

/** Whether tasks can start. `isSum`: the figures add up all keys, of which any may be full. */
function Room({
  of: { kind, budget, used, count, waiting },
  isSum = false,
}: {
  readonly of: Pick<Limit, "kind" | "used" | "count" | "waiting"> & Pick<Allowed, "budget">;
  readonly isSum?: boolean;
}) {
  if (kind === "ready" || waiting === 0) return <span class="state succeeded">open</span>;
  if (!isSum && used >= count) return <span class="state scheduled">full</span>;
  // A budget can have room, but too little for the next task.
  if (isSum || budget) return <span class="faint">tasks wait</span>;
  return <span class="state succeeded">open</span>;
}

function PauseState({ of: { until } }: { readonly of: Pause }) {
  return (
    <>
      <span class="state scheduled paused">paused</span>
      {until && (
        <span class="faint">
          , ends <Ago at={until} />
        </span>
      )}
    </>
  );
}

/** One limit: who uses it and who waits for it, for each key if there are any. */
export function LimitPage({ name }: { readonly name: string }) {
  const answer = useAnswer("limit", { name });
  const { limit } = answer.answer ?? {};
  return (
    <>
      <Heading aside={limit && <LimitActions of={limit} />}>Limit {name}</Heading>
      <Answer of={answer}>{(found) => <LimitFacts of={found} />}</Answer>
    </>
  );
}

/** A key that is no longer listed, with its present settings and nothing of its former use. */
function unlisted(limit: Detail, key = ""): Key {
  const { count, perMs } = (Object.hasOwn(limit.keys, key) && limit.keys[key]) || limit;
  const paused = limit.paused.find((each) => each.key === key);
  return { key, count, ...(perMs && { perMs }), paused, used: 0, waiting: 0, tasks: [] };
}

function LimitFacts({ of: { limit: of, first = [], reason } }: { readonly of: LimitAnswer }) {
  const { perKey, waiting } = of;
  const paused = of.paused.find(({ key }) => key === undefined);
  const whole = perKey.find(({ key }) => key === undefined);
  const [oldest] = first;
  const takes = timeText({ ...of, waiting: mostWaiting(of) });
  return (
    <>
      <p>
        {letsText(of)}
        {of.keyed && " for each key"}.
      </p>
      <Numbers
        of={[
          ["In use", usedText(of), !of.keyed && of.kind !== "ready" && `of ${of.count}`],
          ["Waiting", waiting, oldest && <>the oldest for {<Since at={oldest.since} />}</>],
          ...(takes ? ([["Time to clear", takes, "at the earliest"]] as const) : []),
        ]}
      />
      {paused && (
        <p class="note warn">
          Paused <Ago at={paused.at} />
          {paused.by ? ` by ${paused.by}` : ""}
          {paused.reason ? `: ${paused.reason}` : ""}. No task with this limit starts
          {paused.until ? (
            <>
              ; the pause ends <Ago at={paused.until} />
            </>
          ) : (
            " until it is resumed"
          )}
          .
        </p>
      )}
      {reason && !paused && (
        <p class={reason.stalled || reason.code !== "limit" ? "note warn" : "note"}>
          {reason.text}.
        </p>
      )}
      {whole && whole.used > 0 && of.kind !== "starts" && (
        <p>
          In use by <Holders of={whole} />
        </p>
      )}
      {first.length > 0 && <Waiters of={first} total={waiting} isKeyed={of.keyed} />}
      {of.keyed && <Keys of={of} />}
    </>
  );
}

/** The busiest keys, or those that the user looks for. */
function Keys({ of }: { readonly of: Detail }) {
  const wanted = route.value.query.get("key");
  return (
    <>
      <h2>Keys</h2>
      <form class="filters" onSubmit={(event) => event.preventDefault()}>
        <Field name="key" label="Find a key" />
      </form>
      {wanted ? <FoundKeys name={of.limit} wanted={wanted} /> : <KeyTable of={of} />}
    </>
  );
}

function FoundKeys({ name, wanted }: { readonly name: string; readonly wanted: string }) {
  const found = useAnswer("limit", { name, key: wanted });
  return <Answer of={found}>{({ limit }) => <KeyTable of={limit} wanted={wanted} />}</Answer>;
}

function KeyTable({ of, wanted }: { readonly of: Detail; readonly wanted?: string }) {
  const { perKey, moreKeys } = of;
  const keys = perKey.filter(({ key }) => key !== undefined);
  const { standing } = useStill(`${of.limit} ${past.value} ${wanted}`, keys, ({ key = "" }) => key);
  if (standing.length === 0) return <p class="faint">No key is in use.</p>;
  return (
    <>
      {moreKeys && (
        <p class="faint">There are more keys. The busiest are shown; find another by its name.</p>
      )}
      <Table
        label="Keys"
        head={["Key", "Allows", "In use", "Waiting", "State", "Change", "In use by"]}
      >
        {standing.map(({ item, isGone }) => (
          <KeyRow
            key={item.key}
            of={of}
            row={isGone ? unlisted(of, item.key) : item}
            isUnknown={isGone && moreKeys}
          />
        ))}
      </Table>
    </>
  );
}

/** Those that have waited for longest. */
function Waiters({
  of,
  total,
  isKeyed,
}: {
  readonly of: Required<LimitAnswer>["first"];
  readonly total: number;
  readonly isKeyed: boolean;
}) {
  return (
    <>
      <h2>{total > of.length ? `First ${of.length} waiting tasks` : "Waiting tasks"}</h2>
      <Table
        label="Waiting tasks"
        head={["Task", "Waiting for", ...(isKeyed ? ["Key"] : []), "Queue", "Id"]}
      >
        {of.map(({ id, name, label, queue, key, since }) => (
          <tr key={id}>
            <th scope="row">
              <a href={linkTo("task", id)} title={name}>
                {label ?? name}
              </a>
            </th>
            <td>
              <Since at={since} />
            </td>
            {isKeyed && <td>{key}</td>}
            <td>
              <a href={linkTo("queue", queue)}>{queue}</a>
            </td>
            <td class="cut">
              <code title={id}>{shortId(id)}</code>
            </td>
          </tr>
        ))}
      </Table>
    </>
  );
}

function letsText({ kind, budget, count, perMs = 0 }: Allowed): string {
  const costing = `tasks with a total cost of ${count.toLocaleString("en")}`;
  const tasks = `Lets ${budget ? costing : tasksText(count)}`;
  const texts = {
    running: `${tasks} run at once`,
    unfinished: `${tasks} be in progress at once, from first start to end`,
    starts: `${tasks} start in ${durationText(perMs)}`,
    ready: `Keys take turns: each starts up to ${count.toLocaleString("en")} in a row`,
  };
  return texts[kind];
}

function KeyRow({
  of,
  row,
  isUnknown,
}: {
  readonly of: Detail;
  readonly row: Key;
  /** Its use was not read, because other keys are busier. */
  readonly isUnknown: boolean;
}) {
  const { key = "", used, waiting } = row;
  const paused = row.paused ?? of.paused.find((each) => each.key === undefined);
  // A misspelt key must not pass for one that tasks use.
  const use =
    used + waiting > 0 ? <Room of={{ ...of, ...row }} /> : <span class="faint">not in use</span>;
  const room = isUnknown ? "–" : use;
  const isOwn = Object.hasOwn(of.keys, key);
  return (
    <tr>
      <th scope="row">{key}</th>
      <td>
        {allowsText({ ...row, kind: of.kind, budget: of.budget })}
        {isOwn && <span class="faint"> (override)</span>}
      </td>
      <td class="number">{isUnknown ? "–" : used.toLocaleString("en")}</td>
      <td class="number">{isUnknown ? "–" : waiting.toLocaleString("en")}</td>
      <td class="cut">
        {paused ? <PauseState of={paused} /> : room}
        {paused?.reason && `: ${paused.reason}`}
      </td>
      <td>
        <LimitActions of={of} row={row} />
      </td>
      <td>{used > 0 && !of.budget ? <Holders of={row} /> : <span class="faint">–</span>}</td>
    </tr>
  );
}

const HOLDERS_SHOWN = 3;

function Holders({ of: { tasks, used } }: { readonly of: Key }) {
  const shown = tasks.slice(0, HOLDERS_SHOWN);
  return (
    <>
      {shown.map((id, index) => (
        <span key={id}>
          {index > 0 && ", "}
          <a class="id" href={linkTo("task", id)} title={id}>
            {shortId(id)}
          </a>
        </span>
      ))}
      {used > shown.length && ` and ${(used - shown.length).toLocaleString("en")} more`}
    </>
  );
}
