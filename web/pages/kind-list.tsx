/** The table of task types: their statistics for a period, and the change since the one before. */
import type { ComponentChildren } from "preact";
import { rangeInOneUnit } from "../../src/base/time/duration.ts";
import type { KindList, KindPeriod, KindRow } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { Answer, Heading, Table } from "../parts/basics.tsx";
import { RangePicker, rangeText } from "../parts/range.tsx";
import { SortBy } from "../parts/sorting.tsx";
import { dateText, durationText } from "../parts/time.tsx";
import { hasRange, linkInRange, range, route, setQuery } from "../state.ts";

/** A mean has changed if it differs by this factor, and by this many seconds. */
const CHANGE_MIN = { factor: 1.2, seconds: 0.005 };
/** Most types that are named as slower. */
const SLOWER_MAX = 5;

type Mean = "meanWait" | "meanRun" | "meanLasted";

interface Column {
  /** Its name in the address. */
  readonly sort: string;
  readonly title: string;
  /** What it is sorted by; without this, by the name. Rows without a value come last. */
  readonly value?: (kind: KindRow) => number | undefined;
  readonly cell: (kind: KindRow) => ComponentChildren;
}

const COLUMNS: readonly Column[] = [
  { sort: "name", title: "Task", cell: (kind) => <KindName of={kind} /> },
  countColumn("succeeded", "Succeeded"),
  countColumn("failed", "Failed, incl. steps"),
  countColumn("retried", "Retried"),
  timeColumn("wait", "Mean wait", "meanWait"),
  timeColumn("run", "Mean run time", "meanRun"),
  {
    sort: "change",
    title: "Change in run time",
    value: (kind) => factorOf(kind, "meanRun"),
    cell: (kind) => <RunChange of={kind} />,
  },
  timeColumn("lasted", "Mean total time", "meanLasted"),
  {
    sort: "workers",
    title: "Workers",
    value: (kind) => kind.workers,
    cell: (kind) => kind.workers,
  },
];
const ORDERS = ["ascending", "descending"] as const;

/** All kinds of tasks with their statistics, by default for the last hour. */
export function KindsPage() {
  const kinds = useAnswer("kinds", range.value);
  const when = hasRange.value ? rangeText(range.value) : " in the last hour";
  return (
    <>
      <Heading aside={<RangePicker none="Default (1 hour)" />}>Task types</Heading>
      <Answer
        of={kinds}
        isEmpty={({ rows }) => rows.length === 0}
        empty={`No worker has registered any task types, and no statistics show a task${when}.`}
      >
        {(list) => (
          <>
            {list.period && <Period of={list.period} now={list.now} />}
            <Slower of={list} />
            <KindTable rows={list.rows} label={`Task types,${when}`} />
            <Legend />
          </>
        )}
      </Answer>
    </>
  );
}

function Period({ of, now }: { readonly of: KindPeriod; readonly now: string }) {
  const gap = gapText(of);
  const length = durationText(Date.parse(of.until) - Date.parse(of.since));
  return (
    <>
      <p class="faint">
        From {dateText(of.since)} to {of.until < now ? dateText(of.until) : "now"}, compared with
        the {length} before.
      </p>
      {gap && <p class="note">{gap}</p>}
    </>
  );
}

function Legend() {
  return (
    <p class="faint">
      Means are exact. The median and the 95th percentile (p95) lie within the ranges shown. Total
      time is from a workflow's enqueue to its end. Failed includes steps whose error was caught,
      and tasks that were retried or removed since; <a href={linkInRange("errors")}>Errors</a> lists
      the tasks that are still failed.
    </p>
  );
}

function gapText({ since, beforeSince, recordedSince }: KindPeriod): string | undefined {
  if (!recordedSince) return "There are no statistics yet. Workers write them once a minute.";
  const reach = `The statistics reach back only to ${dateText(recordedSince)}`;
  if (recordedSince >= since) return `${reach}, so there is nothing to compare with.`;
  return recordedSince > beforeSince ? `${reach}, so the period before is incomplete.` : undefined;
}

function Slower({ of: { rows } }: { readonly of: KindList }) {
  if (!rows.some((kind) => factorOf(kind, "meanRun"))) return null;
  const slower = rows
    .map((kind) => ({ name: kind.name, factor: changeOf(kind, "meanRun") ?? 1 }))
    .filter(({ factor }) => factor > 1)
    .sort((a, b) => b.factor - a.factor);
  if (slower.length === 0) return <p class="note">No task type runs slower than before.</p>;
  return (
    <p class="note warn slower">
      Slower than before:{" "}
      {slower.slice(0, SLOWER_MAX).map(({ name, factor }, index) => (
        <span key={name}>
          {index > 0 && ", "}
          <KindLink name={name} /> ({factor.toFixed(1)}×)
        </span>
      ))}
      {slower.length > SLOWER_MAX && `, and ${slower.length - SLOWER_MAX} more`}
    </p>
  );
}

function KindTable({ rows, label }: { readonly rows: readonly KindRow[]; readonly label: string }) {
  const { query } = route.value;
  const sort = query.get("sort") || "name";
  const column = COLUMNS.find((each) => each.sort === sort);
  const asked = query.get("order") || (column?.value ? "descending" : "ascending");
  const order = ORDERS.find((each) => each === asked);
  const sorts = COLUMNS.map((each) => each.sort);
  if (!column) return <BadSetting name="sort" allowed={sorts} given={sort} />;
  if (!order) return <BadSetting name="order" allowed={ORDERS} given={asked} />;
  const reversed = ORDERS.find((each) => each !== order);
  const head = COLUMNS.map((each) => (
    <button
      key={each.sort}
      type="button"
      onClick={() => setQuery({ sort: each.sort, order: each === column ? reversed : undefined })}
    >
      {each.title}
    </button>
  ));
  return (
    <div class="kinds">
      <div class="filters">
        <SortBy orders={COLUMNS.map((each) => [each.sort, each.title])} chosen={sort} />
      </div>
      <Table label={label} head={head} sorted={[COLUMNS.indexOf(column), order]}>
        {sorted(rows, column, order === "ascending" ? 1 : -1).map((kind) => (
          <tr key={kind.name}>
            {COLUMNS.map(({ sort, value, cell }) =>
              value ? (
                <td key={sort}>{cell(kind)}</td>
              ) : (
                <th key={sort} scope="row">
                  {cell(kind)}
                </th>
              ),
            )}
          </tr>
        ))}
      </Table>
    </div>
  );
}

function BadSetting({
  name,
  allowed,
  given,
}: {
  readonly name: string;
  readonly allowed: readonly string[];
  readonly given: string;
}) {
  return (
    <p class="note bad" role="alert">
      {name} must be one of {allowed.join(", ")}; got “{given.slice(0, 100)}”.{" "}
      <button type="button" onClick={() => setQuery({ [name]: undefined })}>
        Use the default
      </button>
    </p>
  );
}

/** The rows arrive in the order of their names. */
function sorted(rows: readonly KindRow[], { value }: Column, sign: 1 | -1): readonly KindRow[] {
  if (!value) return sign === 1 ? rows : rows.toReversed();
  const rank = (kind: KindRow) => sign * (value(kind) ?? sign * Number.MAX_VALUE);
  return rows.toSorted((a, b) => rank(a) - rank(b));
}

function KindName({ of: { name, paused } }: { readonly of: KindRow }) {
  return (
    <>
      <KindLink name={name} />
      {paused && (
        <>
          {" "}
          <span class="state scheduled paused">paused</span>
        </>
      )}
    </>
  );
}

function KindLink({ name }: { readonly name: string }) {
  return <a href={linkInRange("kind", name)}>{name}</a>;
}

function countColumn(field: "succeeded" | "failed" | "retried", title: string): Column {
  const cell = ({ [field]: count, before, routine }: KindRow) => (
    <>
      <span class={field === "failed" && count > 0 ? "bad" : ""} data-routine={routine}>
        {count.toLocaleString("en")}
      </span>
      {before && before[field] !== count && (
        <small> was {before[field].toLocaleString("en")}</small>
      )}
    </>
  );
  return { sort: field, title, value: (kind) => kind[field], cell };
}

/** The exact mean, and below it the ranges of the percentiles. */
function timeColumn(field: "wait" | "run" | "lasted", title: string, mean: Mean): Column {
  const cell = (kind: KindRow) => {
    const [seconds, bounds] = [kind[mean], kind[`${field}Bounds`]];
    if (seconds === undefined || !bounds) return <span class="faint">–</span>;
    // The change in run time has a column of its own.
    const factor = field !== "run" && changeOf(kind, mean);
    return (
      <>
        {durationText(seconds * 1_000)}
        {factor && <small> {factorText(factor, "longer", "shorter")}</small>}
        {(["median", "p95"] as const).map((name) => (
          <small key={name}>
            {" "}
            {name} <span>{boundsText(bounds[name])}</span>
          </small>
        ))}
      </>
    );
  };
  return { sort: field, title, value: (kind) => kind[mean], cell };
}

function RunChange({ of: kind }: { readonly of: KindRow }) {
  const [was, is] = [kind.before?.meanRun, kind.meanRun];
  if (was === undefined || is === undefined) return <span class="faint">–</span>;
  const factor = changeOf(kind, "meanRun");
  return (
    <>
      {factor ? (
        <strong class={factor > 1 ? "bad" : ""}>{factorText(factor, "slower", "faster")}</strong>
      ) : (
        <span class="faint">about the same</span>
      )}
      <small>
        {" "}
        {durationText(was * 1_000)} → {durationText(is * 1_000)}
      </small>
    </>
  );
}

/** The present mean divided by the earlier one. Means are rounded to milliseconds, so may be 0. */
function factorOf({ before, ...present }: KindRow, mean: Mean): number | undefined {
  const [was, is] = [before?.[mean], present[mean]];
  if (was === undefined || is === undefined) return undefined;
  return Math.abs(is - was) < CHANGE_MIN.seconds ? 1 : Math.max(is, 0.001) / Math.max(was, 0.001);
}

/** The same, if it is large enough to mention. */
function changeOf(kind: KindRow, mean: Mean): number | undefined {
  const factor = factorOf(kind, mean) ?? 1;
  return Math.max(factor, 1 / factor) >= CHANGE_MIN.factor ? factor : undefined;
}

function factorText(factor: number, more: string, less: string): string {
  return factor > 1 ? `${factor.toFixed(1)}× ${more}` : `${(1 / factor).toFixed(1)}× ${less}`;
}

/** Two times in seconds as a range, such as `100–250 ms`; as one time if they are the same. */
function boundsText([least, most]: readonly [number, number]): string {
  const [from, to, unit] = rangeInOneUnit(Math.round(least * 1_000), Math.round(most * 1_000));
  const range = from === to ? to : `${from}–${to}`;
  return unit === "ms" ? `${range} ms` : `${range}${unit}`;
}
