/** The top of a task's page: the cause in a line, then labelled facts, then what to do. */
import type { TaskAnswer } from "../../src/client/index.ts";
import { shortId } from "../ids.ts";
import { Bar, Command, CommandTemplate } from "../parts/basics.tsx";
import { Facts } from "../parts/facts.tsx";
import { Help, ReasonText } from "../parts/help.tsx";
import { linkTo, past } from "../state.ts";

type Task = TaskAnswer["task"];
type Reasons = TaskAnswer["why"]["reasons"];

const LATE_RESULT_LENGTH_MAX = 500;

/** Explains the state of a task. */
export function Summary({
  of: task,
  why: { reasons },
}: {
  readonly of: Task;
  readonly why: TaskAnswer["why"];
}) {
  const [first] = reasons;
  const headline = <ReasonText of={first} text={first.headline} />;
  const cause = first.cause && shortId(first.cause);
  // That it has failed is already shown above, so the line is spent on why.
  const [intro, rest] = cause && first.code === "failed" ? [cause, headline] : [headline, cause];
  return (
    <section class={`why ${first.severity ?? ""}`} aria-label="Explanation">
      <p class="lead">
        <strong>{intro}</strong>
      </p>
      {rest && <p>{rest}</p>}
      <Facts of={factsOf(task)} />
      {reasons.map((reason) => (
        <div key={reason.text} class="advice">
          {reason !== first && (
            <p>
              <ReasonText of={reason} />
            </p>
          )}
          {reason === first && first.details?.map((text) => <p key={text}>{shortId(text)}.</p>)}
          {!task.finishedAt && <Help of={reason} queue={task.queue} />}
        </div>
      ))}
      {task.finishedAt && past.value === undefined && <Commands of={reasons} />}
    </section>
  );
}

function factsOf(task: Task) {
  const { finishedAt, lateResult } = task;
  // An open task may still have the error of an earlier attempt, on another node.
  const error = finishedAt || task.stopping ? task.error : undefined;
  const node = task.node ?? error?.node;
  return {
    node: node && <a href={linkTo("node", node)}>{node}</a>,
    agent: task.agent === node ? undefined : task.agent,
    "failed step": failedSteps(error).join(" › "),
    "exit code": error?.exitCode,
    signal: error?.signal,
    [finishedAt ? "last progress" : "progress"]: showsProgress(task) && <Progress of={task} />,
    begins: task.atMostOnce && "at most once",
    "late result":
      lateResult &&
      (JSON.stringify(lateResult.result) ?? "returned").slice(0, LATE_RESULT_LENGTH_MAX),
    worker: (finishedAt || task.state === "running") && task.worker,
  };
}

/** The steps that have passed on an error, the outermost first. */
function failedSteps(error: Task["error"]): string[] {
  if (!error) return [];
  const own = error.code === "STEP_FAILED" && error.step !== undefined ? [error.step] : [];
  return [...own, ...failedSteps(error.cause)];
}

function showsProgress({ state, stopping, progress }: Task): boolean {
  return !stopping && state !== "succeeded" && (state === "running" || progress !== undefined);
}

function Progress({ of: { progress, finishedAt } }: { readonly of: Task }) {
  const percent = progress?.percent ?? 0;
  return (
    <>
      {finishedAt ? `${Math.floor(percent)} %` : <Bar percent={percent} label="Progress" />}{" "}
      {progress?.detail !== undefined && <code>{JSON.stringify(progress.detail)}</code>}
    </>
  );
}

/** The page has buttons for a task that has ended, so the commands are folded. */
function Commands({ of: reasons }: { readonly of: Reasons }) {
  const commands = new Set(reasons.flatMap(({ command }) => command ?? []));
  const all = new Set([...commands, ...reasons.flatMap(({ remedy }) => remedy ?? [])]);
  if (all.size === 0) return null;
  return (
    <details class="folded">
      <summary>Command</summary>
      {[...all].map((text) => (
        <p key={text}>
          {commands.has(text) ? <Command text={text} /> : <CommandTemplate text={text} />}
        </p>
      ))}
    </details>
  );
}
