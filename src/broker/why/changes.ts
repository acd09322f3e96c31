/**
 * The commands that `why` and `etask doctor` may suggest as a remedy. People paste these commands,
 * so the types allow only two sorts: a {@link ReadOnlyCommand}, which changes nothing or only
 * starts a process, and a {@link CheckedRemedy}, which only this file can create. All commands that
 * change something are in {@link CHANGES}.
 *
 * Each entry of `CHANGES` has a case in `test/features/advice/`, or the tests do not compile. That
 * case stages the problem, and runs the command as it is printed. The command must do what it
 * promises, repeat no effect that the user has guarded, and end no healthy task. If a change cannot
 * be shown to be safe, suggest a read-only command instead.
 *
 * A command must be safe for a reader who does not understand it, also without its `--dry-run`. So
 * none accepts code, repeats a step that has succeeded, cancels, removes or dismisses.
 */
import { shellOption, shellWord } from "../../base/text/shell-word.ts";
import { durationText } from "../../base/time/duration.ts";
import { type EndedSelection, type Fix, fixCommand } from "./fix.ts";

/** A command that changes nothing, or only starts a process. */
export type ReadOnlyCommand =
  | `etask tasks ${"get" | "why" | "tree" | "log" | "list" | "failed"} ${string}`
  | `etask ${"agents" | "limits" | "schedules"} get ${string}`
  | `etask ${"agents" | "workers" | "findings"} list${string}`
  | `etask store ${"repair" | "upgrade"} --dry-run`
  | `etask worker --app FILE${string}`
  | "etask workers lost"
  | "etask store review"
  | "etask doctor"
  | "etask beat";

/** A brand. It is not exported, so no other file can create a `CheckedRemedy`. */
const CHECKED: unique symbol = Symbol("checked");

/** A remedy that was made in this file. */
export interface CheckedRemedy {
  readonly [CHECKED]: true;
  /** The command that people read, which may have a placeholder such as `JSON`. */
  readonly remedy: string;
  /** A command without placeholders, which can be run unchanged. */
  readonly command?: string;
  /** The same operation as data, from which the dashboard makes a button. */
  readonly fix?: Fix;
}

/** A remedy with a placeholder, such as `FILE`. `command` is a useful step that needs none. */
export function template(remedy: ReadOnlyCommand, command?: ReadOnlyCommand): CheckedRemedy {
  return withPlaceholder(remedy, command);
}

/** Shows the plan of a retry. `dangerous`: that retry would repeat work, and is refused. */
export function retryPlan(task: string, how?: { dangerous: true }): CheckedRemedy {
  return operation({ action: "retry", task, ...how, dryRun: true });
}

/** The advice that changes something. */
export const CHANGES = {
  /** `why-retry.ts` replaces this advice if the plan of the retry has warnings. */
  retryTask: (task: string): CheckedRemedy => operation({ action: "retry", task }),
  retryWithInput: (task: string): CheckedRemedy =>
    withPlaceholder(`etask tasks retry ${task} --input JSON`, `etask tasks get ${task}`),
  retryIncident: (filter: EndedSelection): CheckedRemedy =>
    operation({ action: "retryMany", filter }),
  /** Shows the warnings of the tasks' plans, and retries those tasks only if the user accepts. */
  retryWarned: (filter: EndedSelection): CheckedRemedy =>
    operation({ action: "retryMany", filter, dangerous: true }),
  retryStepsNow: (task: string): CheckedRemedy => operation({ action: "retry", task }),
  retryUndos: (task: string): CheckedRemedy => operation({ action: "retry", task }),
  retryHook: (task: string): CheckedRemedy => operation({ action: "retry", task }),
  resolveTask: (task: string): CheckedRemedy =>
    withPlaceholder(`etask tasks resolve ${task} --result JSON`, `etask tasks get ${task}`),
  resolveStep: (task: string, step: string, child: string): CheckedRemedy =>
    withPlaceholder(
      `etask tasks resolve ${task} ${shellOption("--step", step)} --result JSON`,
      `etask tasks get ${child}`,
    ),
  sendSignal: (task: string, signal: string): CheckedRemedy =>
    withPlaceholder(
      `etask tasks signal ${task} ${shellWord(signal)} --value JSON`,
      `etask tasks tree ${task}`,
    ),
  resumeQueue: (queue: string): CheckedRemedy => command(`etask queues resume ${queue}`),
  resumeType: (name: string): CheckedRemedy => operation({ action: "resumeType", name }),
  resumeLimit: (limit: LimitTarget): CheckedRemedy =>
    command(`etask limits resume ${limitWords(limit)}`),
  raiseDeadlockedLimit: (limit: LimitTarget, kind: string, number: string): CheckedRemedy =>
    command(`etask limits set ${limitWords(limit)} --${kind} ${number}`),
  raiseBudget: (limit: LimitTarget, starts: string): CheckedRemedy =>
    command(`etask limits set ${limitWords(limit)} --starts ${starts}`),
  drainAgent: (agent: string): CheckedRemedy => operation({ action: "drainAgent", agent }),
  resumeAgent: (agent: string): CheckedRemedy => operation({ action: "resumeAgent", agent }),
  resumeSchedule: (schedule: string): CheckedRemedy =>
    operation({ action: "resumeSchedule", schedule }),
  correctDelay: (task: string, delayMs: number): CheckedRemedy =>
    command(`etask tasks edit ${task} --in ${durationText(delayMs)}`),
  correctSchedule: (schedule: string): CheckedRemedy =>
    command(
      `etask schedules pause ${shellWord(schedule)} && etask schedules resume ${shellWord(schedule)}`,
    ),
} as const;

/** A limit, or one of its keys as users write it. */
interface LimitTarget {
  readonly name: string;
  readonly key?: string | undefined;
}

function limitWords({ name, key }: LimitTarget): string {
  return key === undefined ? name : `${name} ${shellOption("--key", key)}`;
}

function operation(fix: Fix): CheckedRemedy {
  return { ...command(fixCommand(fix)), fix };
}

function command(text: string): CheckedRemedy {
  return { [CHECKED]: true, remedy: text, command: text };
}

function withPlaceholder(remedy: string, command: ReadOnlyCommand | undefined): CheckedRemedy {
  return { [CHECKED]: true, remedy, ...(command && { command }) };
}
