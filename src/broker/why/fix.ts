/** The operations that etask advises, as data. Commands and buttons are made from them. */
import { shellOption, shellWord } from "../../base/text/shell-word.ts";
import type { FailReason } from "../../task/records/entry-records.ts";

/** Selects ended tasks, as `tasks.retryMany` does. */
export interface EndedSelection {
  readonly name: string;
  readonly queue?: string;
  readonly reason?: FailReason;
  readonly state?: "expired";
  readonly error?: string;
  readonly since: string;
  readonly until?: string;
}

/** An operation that helps. */
export type Fix =
  | {
      readonly action: "retry";
      readonly task: string;
      /** Its plan should be checked first. */
      readonly dryRun?: true;
      /** It repeats work that may not be safe to do twice. */
      readonly dangerous?: true;
    }
  | {
      readonly action: "retryMany";
      readonly filter: EndedSelection;
      /** Their plans have warnings, which the user is asked to accept. */
      readonly dangerous?: true;
    }
  | { readonly action: "drainAgent" | "resumeAgent"; readonly agent: string }
  | { readonly action: "resumeType"; readonly name: string }
  | { readonly action: "resumeSchedule"; readonly schedule: string };

/** What the command of a finding does. */
export type FindingRemedy = Fix;

/** The command that carries out a fix, quoted for a POSIX shell. */
export function fixCommand(fix: Fix): string {
  switch (fix.action) {
    case "retry":
      return `etask tasks retry ${fix.task}${fix.dryRun ? " --dry-run" : ""}`;
    case "retryMany": {
      // It also selects tasks that no sample has seen, such as those that have yet to fail.
      const skips = fix.dangerous ? "" : " --skip-warnings --skip-cautions";
      return `etask tasks retry ${selectionText(fix.filter)}${skips}`;
    }
    case "drainAgent":
      return `etask agents drain ${shellWord(fix.agent)}`;
    case "resumeAgent":
      return `etask agents resume ${shellWord(fix.agent)}`;
    case "resumeType":
      return `etask types resume ${shellWord(fix.name)}`;
    case "resumeSchedule":
      return `etask schedules resume ${shellWord(fix.schedule)}`;
  }
}

/** A selection as the options of a command. */
export function selectionText(filter: EndedSelection): string {
  return Object.entries(filter)
    .map(([name, value]) => shellOption(`--${name}`, value))
    .join(" ");
}
