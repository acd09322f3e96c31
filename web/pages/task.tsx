import type { TaskAnswer } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { ask, useAnswer } from "../answers.ts";
import { shortId } from "../ids.ts";
import { Answer, Copy, Heading, State } from "../parts/basics.tsx";
import { cancelTask } from "../parts/cancel-task.ts";
import { confirm } from "../parts/confirm.tsx";
import { download } from "../parts/download.ts";
import { Json } from "../parts/json.tsx";
import { retryTask } from "../parts/retry-plan.tsx";
import { Tags } from "../parts/tags.tsx";
import { Clock, durationText, Since } from "../parts/time.tsx";
import { shownStateOf } from "../shown-state.ts";
import { linkTo, linkToTask, may, past } from "../state.ts";
import { secondary } from "./loaded.ts";
import { Summary } from "./task-summary.tsx";

type Task = TaskAnswer["task"];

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
  return (
    <>
      <Heading
        isBeside={isBeside}
        aside={answer.answer && past.value === undefined && <TaskActions of={answer.answer} />}
      >
        {task ? task.name : "Task"}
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
            a step of <a href={linkToTask(task.parent)}>{shortId(task.parent)}</a>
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
        {({ task: found, cut, inputRedacted = false, why, actionLog }) => (
          <>
            <Summary of={found} why={own?.why ?? why} />
            {(hasSteps || found.parent) && typeof secondary.value === "object" && (
              <secondary.value.Workflow of={found} hasSteps={hasSteps} answer={tree} />
            )}
            {typeof secondary.value === "object" && (
              <secondary.value.TaskForms
                key={id}
                of={found}
                hasSteps={hasSteps}
                steps={own?.steps}
              />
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
            {cut.input === 0 &&
              !(found.parent && found.finishedAt) &&
              typeof secondary.value === "object" && (
                <secondary.value.Edit of={found} inputRedacted={inputRedacted} />
              )}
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

function Failure({
  of: { name, message, code, stack, cause },
}: {
  readonly of: NonNullable<Task["error"]>;
}) {
  return (
    <section aria-labelledby="error">
      <h2 id="error">Error</h2>
      <p class="bad message">
        {name}
        {code ? ` (${code})` : ""}
        {message && `: ${message}`}
      </p>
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

/**
 * The same buttons in the same places whatever the state: a task may end while somebody reaches for
 * "Cancel". Those that do not apply are disabled.
 */
function TaskActions({ of: { task, why, hasSteps = false } }: { readonly of: TaskAnswer }) {
  const { id, name, state, asleep, revision, parent, atMostOnce } = task;
  const fixes = why.reasons.flatMap(({ fix }) => (fix?.action === "retry" ? fix : []));
  const isDangerous = atMostOnce || fixes.some(({ dangerous }) => dangerous);
  const isAdvised = !isDangerous && fixes.some(({ dryRun }) => !dryRun);
  const open = ["pending", "scheduled", "running"].includes(state);
  const tasks = [{ id, revision }];
  const retry = () => retryTask(task, { isDangerous });
  const remove = async () => {
    const text = "The task is permanently deleted, with its log and its result.";
    const sure = await confirm({ title: `Remove ${name} ${shortId(id)}?`, text, yes: "Remove" });
    if (sure !== undefined) act({ action: "remove", tasks }, "removed");
  };
  const canRunNow = state === "scheduled" && !asleep && may("edit");
  return (
    <div class="actions">
      {canRunNow && (
        <button
          type="button"
          class="strong"
          onClick={() => act({ action: "run", tasks }, "queued")}
        >
          Run now
        </button>
      )}
      {!canRunNow && !parent && may("retry") && (
        <button
          type="button"
          class={state === "failed" && isAdvised ? "strong" : ""}
          disabled={open}
          onClick={retry}
        >
          {state === "succeeded" ? "Run again" : "Retry"}
        </button>
      )}
      {may("cancel") && (
        <button
          type="button"
          disabled={!open}
          onClick={() => cancelTask({ id, name, state }, hasSteps)}
        >
          Cancel
        </button>
      )}
      {/* A step is removed together with its task, and a task not before its steps have ended. */}
      {!parent && may("remove") && (
        <button type="button" disabled={hasSteps ? open : state === "running"} onClick={remove}>
          Remove
        </button>
      )}
    </div>
  );
}
