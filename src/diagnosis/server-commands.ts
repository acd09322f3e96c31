/** Advice whose command is for PostgreSQL's or etcd's own client. */
import { shellWord } from "../base/text/shell-word.ts";
import type { AdvisedStep } from "../broker/why/advised-step.ts";
import { type AdviceFields, adviceTexts } from "./finding.ts";

/** A step with a command that runs as it is. */
export function adviseShell(step: AdvisedStep, command: string): AdviceFields {
  return { ...adviceTexts(step, command), command };
}

/** A step with SQL. The server's URL is a placeholder, because etask's role may lack the rights. */
export function adviseSql(step: AdvisedStep, ...statements: readonly string[]): AdviceFields {
  const commandTemplate = `psql URL ${statements.map((each) => `-c ${shellWord(each)}`).join(" ")}`;
  return { ...adviceTexts(step, commandTemplate), commandTemplate };
}
