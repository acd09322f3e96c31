/** The top of a task's page: the cause in one sentence, then labelled facts, then what to do. */
import type { TaskAnswer } from "../../src/client/index.ts";
import { splitFirstSentence } from "../first-sentence.ts";
import { Bar, Command, CommandTemplate } from "../parts/basics.tsx";
import { Facts } from "../parts/facts.tsx";
import { buttonOf, Caution, Help, ReasonText } from "../parts/help.tsx";
import { linkTo, past } from "../state.ts";

type Task = TaskAnswer["task"];
type Reason = TaskAnswer["why"]["reasons"][number];
type StepPercents = NonNullable<TaskAnswer["stepPercents"]>;

const LATE_RESULT_LENGTH_MAX = 500;
const ON_THE_PAGE = /^etask tasks (?:get|tree|log|retry|signal) (\S+)/;

/** Explains the state of a task. */
export function Summary({
  of: task,
  step,
  percent,
  stepPercents = [],
  why: { reasons },
}: {
  readonly of: Task;
  readonly step: string | undefined;
  readonly percent: number | undefined;
  readonly stepPercents: TaskAnswer["stepPercents"];
  readonly why: TaskAnswer["why"];
}) {
  const [first] = reasons;
  const { headline = first.text, cause } = first;
  // That it has failed is already shown above, so the line is spent on why.
  const [intro, then] = cause && first.code === "failed" ? [cause, headline] : [headline, cause];
  const [lead, rest] = splitFirstSentence(intro);
  const folded = reasons.filter((reason) => task.finishedAt || isOnThisPage(reason, task));
  return (
    <section class={`why ${first.severity ?? ""}`} aria-label="Explanation">
      <p class="lead">
        <strong>
          <ReasonText of={first} text={lead} />
        </strong>
      </p>
      {[rest, then].map(
        (text) =>
          text && (
            <p key={text}>
              <ReasonText of={first} text={text} />
            </p>
          ),
      )}
      <Facts of={factsOf(task, step, percent, stepPercents)} />
      {reasons.map((reason) => (
        <div key={reason.text} class="advice">
          {sentencesOf(reason, reason === first).map((text) => (
            <p key={text}>
              <ReasonText of={reason} text={text.replace(/\.?$/, ".")} />
            </p>
          ))}
          {folded.includes(reason) ? (
            <Caution of={reason} />
          ) : (
            <Help of={reason} queue={task.queue} />
          )}
        </div>
      ))}
      {past.value === undefined && <Commands of={folded} />}
    </section>
  );
}

/** What a reason says, ending with its next step. The lead has the beginning of the first one. */
function sentencesOf(reason: Reason, isFirst: boolean): string[] {
  const { text, headline = text, cause, details = [], hint, caution } = reason;
  const statement = isFirst ? [] : [cause ? `${headline}: ${cause}` : headline];
  const all = new Set([...statement, ...details, ...(hint ? [hint] : [])]);
  return [...all].filter((sentence) => sentence !== caution);
}

/** Whether the command of a reason shows or does only what the task's page does. */
function isOnThisPage(reason: Reason, { id }: Task): boolean {
  const [, subject] = ON_THE_PAGE.exec(reason.remedy ?? "") ?? [];
  return subject === id && !buttonOf(reason);
}

function factsOf(
  task: Task,
  step: string | undefined,
  percent: number | undefined,
  stepPercents: StepPercents,
) {
  const { finishedAt, lateResult } = task;
  // An open task may still have the error of an earlier attempt, on another node.
  const error = finishedAt || task.stopping ? task.error : undefined;
  const node = task.node ?? error?.node;
  return {
    node: node && <a href={linkTo("node", node)}>{node}</a>,
    agent: task.agent === node ? undefined : task.agent,
    [finishedAt ? "failed step" : "current step"]: step,
    "exit code": error?.exitCode,
    signal: error?.signal,
    [finishedAt ? "last progress" : "progress"]: progressOf(task, percent),
    ...Object.fromEntries(stepPercents.map(stepFact)),
    begins: task.atMostOnce && "at most once",
    "late result":
      lateResult &&
      (JSON.stringify(lateResult.result) ?? "returned").slice(0, LATE_RESULT_LENGTH_MAX),
    worker: (finishedAt || task.state === "running") && task.worker,
  };
}

function stepFact({ step, percent }: StepPercents[number]) {
  return [
    `progress of ${step}`,
    <Bar key={step} percent={percent} label={`Progress of ${step}`} />,
  ];
}

function progressOf({ state, stopping, progress, finishedAt }: Task, percent: number | undefined) {
  const detail = stopping || state === "succeeded" ? undefined : progress?.detail;
  if (percent === undefined && detail === undefined) return undefined;
  return (
    <>
      {percent !== undefined &&
        (finishedAt ? `${Math.floor(percent)} %` : <Bar percent={percent} label="Progress" />)}{" "}
      {detail !== undefined && <code>{JSON.stringify(detail)}</code>}
    </>
  );
}

/** Commands for which the page has buttons or sections. */
function Commands({ of: reasons }: { readonly of: readonly Reason[] }) {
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
