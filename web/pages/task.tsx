import { isNumbered } from "../../src/base/text/numbered-names.ts";
import type { TaskAnswer } from "../../src/client/index.ts";
import { ask, useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { withoutFlags } from "../page-wording.ts";
import { Answer, Copy, Heading, State } from "../parts/basics.tsx";
import { download } from "../parts/download.ts";
import { Json } from "../parts/json.tsx";
import { Tags } from "../parts/tags.tsx";
import { Clock, durationText, Since } from "../parts/time.tsx";
import { shownStateOf } from "../shown-state.ts";
import { linkTo, linkToTask, may, past } from "../state.ts";
import { secondary } from "./loaded.ts";
import { Summary } from "./task-summary.tsx";

type Task = TaskAnswer["task"];
type TaskError = NonNullable<Task["error"]>;

/** One task: the cause of its state, its facts, its history, its input and result. */
export function TaskPage({
  id,
  isBeside = false,
}: {
  readonly id: string;
  /** Whether it is shown beside a list. */
  readonly isBeside?: boolean;
}) {
  const answer = useAnswer("task", { id });
  const { task, hasSteps = false } = answer.answer ?? {};
  const root = hasSteps ? id : task?.parent;
  const tree = useAnswer("tree", root === undefined ? undefined : { id: root });
  // Beside its steps, a task is shown as it was when they were read.
  const own = hasSteps ? tree.answer : undefined;
  // The id of a loop's child task has a hash in place of the step's name.
  const stepName = tree.answer?.steps.find(
    ({ name, tasks }) => isNumbered(name) && tasks.some((each) => each.task.id === id),
  )?.name;
  const later = typeof secondary.value === "object" ? secondary.value : undefined;
  const shown = past.value === undefined && answer.answer;
  return (
    <>
      <Heading
        isBeside={isBeside}
        aside={later && shown && <later.TaskActions key={id} of={shown} />}
      >
        {answer.answer?.why.label ?? task?.name ?? "Task"}
      </Heading>
      <p class="subject">
        {task && <State of={shownStateOf(own?.task ?? task)} />} <code>{id}</code>{" "}
        <Copy text={id} />
        {task && (
          <>
            {" "}
            in <a href={linkTo("queue", task.queue)}>{task.queue}</a>
          </>
        )}
        {task?.parent && (
          <>
            {" "}
            {stepName === undefined ? "a step" : `step ${stepName}`} of{" "}
            <a href={linkToTask(task.parent)}>{shortId(task.parent)}</a>
          </>
        )}
        {task?.hook && (
          <>
            {" "}
            with the hook <a href={linkToTask(task.hook)}>{shortId(task.hook)}</a>
          </>
        )}
        {task?.hookOf && (
          <>
            {" "}
            the hook of <a href={linkToTask(task.hookOf)}>{shortId(task.hookOf)}</a>
          </>
        )}
        <Tags of={task?.tags} />
      </p>
      <Answer of={answer}>
        {({ task: found, cut, why, actionLog, step, shownPercent, stepPercents }) => (
          <>
            <Summary
              of={found}
              step={step}
              percent={shownPercent}
              stepPercents={stepPercents}
              why={own?.why ?? why}
            />
            {later && shown && <later.TaskForm key={id} of={shown} steps={own?.steps} />}
            {later && (hasSteps || found.parent) && (
              <later.Workflow of={found} hasSteps={hasSteps} answer={tree} />
            )}
            <Attempts of={found} />
            <Actions of={actionLog} />
            {found.encrypted && (
              <p class="note">
                This task is encrypted. To see or change its data, start the dashboard with an app
                that has the key.
              </p>
            )}
            <div class="columns">
              <Payload title="Input" part="input" task={found} cut={cut.input} />
              <Payload title="Result" part="result" task={found} cut={cut.result} />
              {found.error && <Failure of={found.error} />}
            </div>
            <Records of={found} started={own?.task.startedAt} />
          </>
        )}
      </Answer>
    </>
  );
}

function Actions({ of: log }: { readonly of: TaskAnswer["actionLog"] }) {
  if (!log || typeof secondary.value !== "object") return null;
  return <secondary.value.ActionList of={log} />;
}

/** What the handler writes while it runs, and what else the store has recorded. */
function Records({
  of: task,
  started,
}: {
  readonly of: Task;
  readonly started: string | undefined;
}) {
  if (typeof secondary.value !== "object") return null;
  const { Streams, Log, Details, History } = secondary.value;
  return (
    <>
      {may("payloads") && past.value === undefined && !task.encrypted && <Streams of={task} />}
      {may("payloads") && <Log id={task.id} />}
      <Details of={task} started={started} />
      <History of={task} />
    </>
  );
}

/** Waiting and running times on one line. */
function Attempts({ of: task }: { readonly of: Task }) {
  const since = Date.parse(task.createdAt);
  const last = task.attempts.at(-1);
  const end = Date.parse(task.finishedAt ?? last?.endedAt ?? "") || Date.now();
  const whole = Math.max(1, end - since);
  const place = (from: string, to: string | undefined) => {
    const start = (Date.parse(from) - since) / whole;
    const length = ((to ? Date.parse(to) : end) - Date.parse(from)) / whole;
    return {
      left: `${Math.max(0, start) * 100}%`,
      width: `max(3px, ${Math.max(0, length) * 100}%)`,
    };
  };
  const dropped = (task.attempts[0]?.attempt ?? 1) - 1;
  if (task.attempts.length === 0) return null;
  return (
    <section aria-labelledby="attempts">
      <h2 id="attempts">Attempts</h2>
      <div class="timeline" aria-hidden="true">
        {task.attempts.map(({ attempt, startedAt, endedAt, outcome }) => (
          <span key={`${attempt} ${startedAt}`} class={outcome} style={place(startedAt, endedAt)} />
        ))}
      </div>
      <ol class="attempts">
        {dropped > 0 && <li class="faint">Earlier attempts that are no longer kept: {dropped}</li>}
        {task.attempts.map(({ attempt, worker, release, startedAt, endedAt, outcome, error }) => (
          <li key={`${attempt} ${startedAt}`}>
            <span class="number">#{attempt}</span>
            <span class={`outcome ${outcome}`}>{outcome}</span>
            <span>
              <Clock at={startedAt} />,{" "}
              {endedAt ? (
                durationText(Date.parse(endedAt) - Date.parse(startedAt))
              ) : (
                <Since at={startedAt} />
              )}
            </span>
            <a href={linkTo("workers")} class="faint">
              {worker}
            </a>
            {release && <span class="faint">release {release}</span>}
            {error && error.message !== task.error?.message && (
              <span class="bad">{`${error.name}: ${error.message}`}</span>
            )}
          </li>
        ))}
      </ol>
    </section>
  );
}

function Failure({ of: { name, message, code, stack, cause } }: { readonly of: TaskError }) {
  const text = `${name}${code ? ` (${code})` : ""}${message && `: ${withoutFlags(message)}`}`;
  return (
    <section aria-labelledby="error">
      <h2 id="error">Error</h2>
      <p class="bad message">{text}</p>
      {(stack || cause) && (
        <details>
          <summary>Stack trace</summary>
          <pre>{stack}</pre>
          {cause && (
            <pre>
              caused by {cause.name}: {cause.message}
              {"\n"}
              {cause.stack}
            </pre>
          )}
        </details>
      )}
    </section>
  );
}

function Payload({
  title,
  part,
  task,
  cut,
}: {
  readonly title: string;
  readonly part: "input" | "result";
  readonly task: Task;
  readonly cut: number;
}) {
  const value = task[part];
  if (value === undefined && cut === 0) return null;
  const save = async () => download(part, (await ask("payload", { id: task.id, part })).value);
  const kib = Math.ceil(cut / 1_024).toLocaleString("en");
  return (
    <section aria-labelledby={part}>
      <h2 id={part}>{title}</h2>
      {cut === 0 && <Json value={value} />}
      {cut > 0 && !may("payloads") && <p class="faint">Hidden from you, up to {kib} KiB</p>}
      {cut > 0 && may("payloads") && (
        <p>
          {kib} KiB is too large to show here.{" "}
          <button type="button" onClick={save}>
            Download
          </button>
        </p>
      )}
    </section>
  );
}
