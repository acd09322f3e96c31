import { counted } from "../../src/base/text/counted.ts";
import { isOlderVersion } from "../../src/base/version.ts";
import type { LostWorkerRow, WorkerRow } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { Answer, CommandTemplate, Heading, State, Table } from "../parts/basics.tsx";
import { Ago, durationText, Since } from "../parts/time.tsx";
import { releaseText } from "../parts/work.tsx";
import { linkTo } from "../state.ts";
import { nameAmong } from "../worker-names.ts";

/** A worker is slow from this many times the others' running time on. */
const SLOW = 2;

const WORKER_COLUMNS = [
  "Slots in use",
  "Running now",
  "Per minute",
  "Mean run time",
  "Failed, incl. steps",
  "Started",
];

/** The live workers, and those that were lost. */
export function WorkersPage() {
  const workers = useAnswer("workers", { nodes: false });
  const versions = new Set(workers.answer?.rows.map(({ version }) => version));
  return (
    <>
      <Heading>Workers</Heading>
      <Answer of={workers}>
        {({ rows, lost = [] }) => (
          <>
            {rows.length === 0 ? (
              <p class="note bad">
                No worker is running. Start your program that has one, or run:{" "}
                <CommandTemplate text="etask worker --app FILE" />
              </p>
            ) : (
              <>
                <WorkerTable rows={rows} />
                <p class="faint">
                  Rates, times and failures cover the last 15 minutes. Workflows in progress use no
                  slot while they wait.
                </p>
              </>
            )}
            {rows.map((row) => (
              <Notice key={row.id} of={{ ...row, name: nameAmong(rows, row) }} />
            ))}
            {versions.size > 1 && (
              <p class="note warn">
                Workers run different versions of etask: {oldestFirst(versions).join(", ")}.
              </p>
            )}
            {lost.length > 0 && <LostWorkers rows={lost} />}
          </>
        )}
      </Answer>
    </>
  );
}

function WorkerTable({ rows }: { readonly rows: readonly WorkerRow[] }) {
  const byName = rows.toSorted((a, b) => (`${a.name} ${a.id}` < `${b.name} ${b.id}` ? -1 : 1));
  const withRelease = rows.some(({ release }) => release);
  const head = ["Worker", ...(withRelease ? ["Release"] : []), ...WORKER_COLUMNS];
  return (
    <Table label="Workers" name="workers" head={head}>
      {byName.map(({ pace, ...worker }) => (
        <tr key={worker.id}>
          <th scope="row">
            <a href={linkTo("worker", worker.id)}>{nameAmong(rows, worker)}</a>
          </th>
          {withRelease && (
            <td class="words" title={worker.release}>
              {worker.release ? releaseText(worker.release) : <span class="faint">–</span>}
            </td>
          )}
          <td class="number">
            {worker.slotsInUse} / {worker.concurrency}
          </td>
          <td class="words">
            <RunsNow of={worker} />
          </td>
          <td class="number">{rateText(pace?.perMinute)}</td>
          <td>{pace && pace.count > 0 ? <RunTime of={pace} /> : <span class="faint">–</span>}</td>
          <td class="number" data-routine={pace?.routine}>
            {pace?.failed ? <span class="bad">{pace.failed}</span> : 0}
          </td>
          <td>
            <Ago at={worker.startedAt} />
          </td>
        </tr>
      ))}
    </Table>
  );
}

/** What it has run for longest: if something hangs, it is that. */
function RunsNow({ of: { tasks = [], running, awake = 0 } }: { readonly of: WorkerRow }) {
  if (running === 0) return <span class="faint">nothing</span>;
  const first = tasks.find(({ shownState }) => shownState === "running");
  // `awake` may be a few seconds old.
  const inProgress = Math.min(awake, running - (first ? 1 : 0));
  const others = running - inProgress - (first ? 1 : 0);
  const rest = [
    others > 0 && (first ? `${others} more` : counted(others, "task")),
    inProgress > 0 && `${counted(inProgress, "workflow")} in progress`,
  ].filter(Boolean);
  if (!first) return <span class="faint">{rest.join(", ")}</span>;
  return (
    <>
      <a href={linkTo("task", first.id)} title={first.name}>
        {first.label ?? first.name}
      </a>{" "}
      <span class="faint">
        {first.since && <Since at={first.since} />}
        {rest.map((text) => `, ${text}`)}
      </span>
    </>
  );
}

function rateText(perMinute: number | undefined): string {
  if (perMinute === undefined) return "–";
  return perMinute.toLocaleString("en", { maximumFractionDigits: perMinute < 10 ? 1 : 0 });
}

function RunTime({ of: { runMs, timesOthers = 1 } }: { readonly of: Required<WorkerRow>["pace"] }) {
  return (
    <>
      {durationText(runMs)}
      {timesOthers >= SLOW && (
        <span class="state scheduled">{timesOthers.toFixed(timesOthers < 10 ? 1 : 0)}× others</span>
      )}
    </>
  );
}

function Notice({ of: { name, obstacle, silent } }: { readonly of: WorkerRow }) {
  if (silent)
    return (
      <p class="note bad">
        {name}: {silent}
      </p>
    );
  if (!obstacle) return null;
  return (
    <p class="note warn">
      Worker {name} has a free slot and {obstacle.text}.{" "}
      <span class="faint">
        For <Since at={obstacle.at} /> now.
      </span>
    </p>
  );
}

const HOW = {
  vanished: "It stopped responding or was killed",
  crashed: "It crashed with an unhandled error",
  stopping: "It was killed during shutdown",
};

/** What became of the tasks is what people want to know first. */
function LostWorkers({ rows }: { readonly rows: readonly LostWorkerRow[] }) {
  return (
    <>
      <h2>Lost</h2>
      <Table label="Lost workers" head={["Worker", "Lost", "What happened to its tasks"]}>
        {rows.map((row) => (
          <tr key={row.id}>
            <th scope="row">
              <a href={linkTo("worker", row.id)}>{row.name}</a>
            </th>
            <td title={HOW[row.how ?? "vanished"]}>
              <Ago at={row.at} />
            </td>
            <td>
              <Became of={row} />
            </td>
          </tr>
        ))}
      </Table>
    </>
  );
}

function Became({ of: { became, count } }: { readonly of: LostWorkerRow }) {
  return (
    <span class="became">
      {became.map(({ id, name, label, state, shownState = state }) => (
        <span key={id}>
          <a href={linkTo("task", id)}>{label ?? name ?? id}</a> <State of={shownState} />
        </span>
      ))}
      {count > became.length && <span class="faint">{count - became.length} more</span>}
    </span>
  );
}

/** One worker, by its id: what it runs, and how it does beside the others. */
export function WorkerPage({ id }: { readonly id: string }) {
  const workers = useAnswer("workers", { nodes: false });
  const { rows = [] } = workers.answer ?? {};
  const live = rows.find((row) => row.id === id);
  const lost = workers.answer?.lost?.find((row) => row.id === id);
  const name = live ? nameAmong(rows, live) : lost?.name;
  return (
    <>
      <Heading>Worker {name ?? id.replace(/\.[0-9a-f]{16}$/, "")}</Heading>
      <Answer of={workers}>
        {() => (live ? <LiveWorker of={live} /> : <GoneWorker of={lost} />)}
      </Answer>
    </>
  );
}

function GoneWorker({ of }: { readonly of: LostWorkerRow | undefined }) {
  if (!of) {
    return (
      <p class="note">
        This worker is no longer running, and no task was lost with it. See <Others />.
      </p>
    );
  }
  return (
    <>
      <p class="note bad">
        Lost <Ago at={of.at} /> with {of.count} {of.count === 1 ? "task" : "tasks"}.{" "}
        {HOW[of.how ?? "vanished"]}. {of.host && `It ran on ${of.host}, process ${of.pid}.`}
      </p>
      <h2>What happened to its tasks</h2>
      <p>
        <Became of={of} />
      </p>
    </>
  );
}

function Others() {
  return <a href={linkTo("workers")}>the other workers</a>;
}

function LiveWorker({ of }: { readonly of: WorkerRow }) {
  const { host, pid, version, startedAt, queues, running, concurrency, pace, tasks = [] } = of;
  const facts = {
    Slots: `${of.slotsInUse} of ${concurrency} in use`,
    Host: `${host}, process ${pid}`,
    Started: <Ago at={startedAt} />,
    "Tasks per minute": rateText(pace?.perMinute),
    Queues: queues.map((queue, index) => (
      <span key={queue}>
        {index > 0 && ", "}
        <a href={linkTo("queue", queue)}>{queue}</a>
      </span>
    )),
    Version: version,
    ...(of.release && { Release: of.release }),
    Id: <code>{of.id}</code>,
  };
  return (
    <>
      <Notice of={of} />
      <dl class="facts">
        {Object.entries(facts).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {tasks.length > 0 && (
        <>
          <h2>Current tasks</h2>
          <Table label="Current tasks" head={["Task", "State", "For", "Id"]}>
            {tasks.map(({ id, name, label, since, shownState }) => (
              <tr key={id}>
                <th scope="row">
                  <a href={linkTo("task", id)} title={name}>
                    {label ?? name}
                  </a>
                </th>
                <td>
                  <State of={shownState ?? "removed"} />
                </td>
                <td>{since && <Since at={since} />}</td>
                <td class="cut">
                  <code title={id}>{shortId(id)}</code>
                </td>
              </tr>
            ))}
          </Table>
          {running > tasks.length && (
            <p class="faint">and {running - tasks.length} that started later</p>
          )}
        </>
      )}
      <h2>Last 15 minutes</h2>
      {pace && pace.count > 0 ? (
        <KindsDone of={pace} />
      ) : (
        <p class="note">No task has ended on this worker.</p>
      )}
    </>
  );
}

function KindsDone({ of: { kinds } }: { readonly of: Required<WorkerRow>["pace"] }) {
  return (
    <Table
      label="Done"
      head={[
        "Task type",
        "Attempts",
        "Mean run time",
        "On other workers",
        "Failed, incl. steps",
        "Retried",
      ]}
    >
      {kinds.map(({ name, count, runMs, othersMs, failed, retried }) => (
        <tr key={name}>
          <th scope="row">
            <a href={linkTo("kind", name)}>{name}</a>
          </th>
          <td class="number">{count.toLocaleString("en")}</td>
          <td class={othersMs !== undefined && runMs >= SLOW * othersMs ? "scheduled" : ""}>
            {durationText(runMs)}
          </td>
          <td>{othersMs === undefined ? "–" : durationText(othersMs)}</td>
          <td class="number">{failed}</td>
          <td class="number">{retried}</td>
        </tr>
      ))}
    </Table>
  );
}

function oldestFirst(versions: ReadonlySet<string>): string[] {
  return [...versions].toSorted((one, other) => (isOlderVersion(one, other) ? -1 : 1));
}
