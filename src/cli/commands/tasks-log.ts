/**
 * `etask tasks log ID` prints the stored lines of a task's log, and with `--follow` also new lines
 * until the task ends. Lines are numbered, so a gap shows how many are no longer stored.
 */
import type { LogLine, LogPage } from "../../index.ts";
import { type CommandRun, type Presentation, perform, print } from "../operation-commands.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { reportEnd } from "../task-end.ts";

const NOTES = `
Shows what the task's handler logged in all attempts; the newest 128 KiB are kept. With --follow,
the exit code is 1 if the task ends without success.
`;

/** `etask tasks log` */
export const SHOW_LOG: Presentation = {
  notes: NOTES,
  examples: ["ticket-81", "ticket-81 --follow", "ticket-81 --after 120 --json"],
  moreFlags: (command) =>
    void command.option("--follow", "stream new lines until the task finishes"),
  act: showLog,
};

async function showLog(run: CommandRun): Promise<void> {
  const { output, clock } = run.cli;
  const { id, after = -1 } = run.input as { id: string; after?: number };
  let next = after + 1;
  const printLine = (line: LogLine) => {
    if (line.line > next) output.note(`${line.line - next} lines are no longer kept.`);
    next = line.line + 1;
    print(run, line, () => output.line(`${line.at.toISOString()} #${line.attempt} ${line.text}`));
  };
  const { lines } = await perform<LogPage>(run, "tasks.log", run.input);
  lines.forEach(printLine);
  if (!run.given.follow) {
    if (lines.length === 0) output.note("No log lines.");
    return;
  }
  using stop = catchStopSignals(clock);
  for await (const line of run.app.tasks.followLog(id, { after: next - 1, signal: stop.signal })) {
    printLine(line);
    await output.flushed();
  }
  if (!stop.signal.aborted) reportEnd(run.cli, id, (await run.app.tasks.get(id))?.state);
}
