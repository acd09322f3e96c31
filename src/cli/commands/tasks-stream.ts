/**
 * `etask tasks stream ID [NAME]` prints what a task writes to one of its streams, by default until
 * the task ends. If it stops earlier, it prints the cursor to continue from.
 */
import type { Command } from "commander";
import type { App } from "../../app/app.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { printable } from "../../base/text/printable.ts";
import type { StreamEvent, TaskView } from "../../index.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { isFinal } from "../../task/records/state.ts";
import { type Cli, type GlobalOptions, storeChoiceOf, withApp } from "../cli.ts";
import { addQueueOfId, taskIdIn } from "../job-id.ts";
import type { Output } from "../output.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { reportEnd } from "../task-end.ts";

interface StreamArguments extends GlobalOptions {
  readonly queue?: string;
  readonly after?: string;
  readonly follow: boolean;
}

const POLL_MS = 300;

const EXAMPLES = `
Prints text as it arrives, and other chunks as lines of JSON. A note says when a retry has taken
output back; --json prints each event with its part and cursor. Exits with 1 if the task has
ended without success.

Examples:
  $ etask tasks stream ticket-81
  $ etask tasks stream ticket-81 answer --no-follow --json
`;

/** Adds `etask tasks stream`. */
export function addTasksStream(tasks: Command, cli: Cli): void {
  const command = tasks
    .command("stream")
    .description("Prints a stream of a task, until the task ends.")
    .argument("<id>", "the task's id")
    .argument("[name]", "the stream's name, if the task has several")
    .option("--after <cursor>", "continue after this cursor")
    .option("--no-follow", "print only what has been written so far")
    .addHelpText("after", EXAMPLES);
  addQueueOfId(command);
  command.action((id: string, name: string | undefined) =>
    show(cli, id, name, command.optsWithGlobals()),
  );
}

async function show(cli: Cli, givenId: string, named: string | undefined, given: StreamArguments) {
  const { after, follow, queue, ...global } = await storeChoiceOf(cli, given);
  const { output } = cli;
  using stop = catchStopSignals(cli.clock);
  const { signal } = stop;
  await withApp(cli, { ...global, addsNothing: true }, async (app) => {
    const id = await taskIdIn(app, queue, givenId);
    // With `--no-follow`, an already aborted signal makes `onlyStream` look just once.
    const name = named ?? (await onlyStream(cli, app, id, follow ? signal : AbortSignal.abort()));
    let ended: TaskView["state"] | undefined;
    if (name === undefined) {
      output.note(`Task ${id} has written no stream.`);
      ended = (await app.tasks.get(id))?.state;
    } else {
      const reader = app.tasks.stream(id, name, { follow, signal, ...(after && { after }) });
      const cursor = (await printEvents(output, reader)) ?? after;
      ended = reader.ended;
      if (!cursor) output.note(`The stream ${name} is empty.`);
      else if (!ended) output.note(`Continue with --after ${cursor}`, { cursor });
    }
    reportEnd(cli, id, ended);
  });
}

/**
 * The name of the task's only stream. If there is none yet, polls until one appears; returns
 * `undefined` if the task ends or `stop` aborts first. Throws if the task has several streams.
 */
async function onlyStream({ clock }: Cli, app: App, id: string, stop: AbortSignal) {
  for (;;) {
    const task = await app.tasks.get(id);
    if (!task) throw new TaskNotFoundError(id);
    const names = await app.tasks.streams(id);
    if (names.length > 1) {
      throw new InvalidOptionsError(
        `Task ${id} has several streams: ${names.join(", ")}. Name one after the id.`,
      );
    }
    if (names.length === 1 || isFinal(task.state) || stop.aborted) return names[0];
    await clock.sleep(POLL_MS, stop).catch(() => {});
  }
}

/** Prints text chunks as running text and other chunks as JSON. Returns the last cursor. */
async function printEvents(output: Output, events: AsyncIterable<StreamEvent<unknown>>) {
  let cursor: string | undefined;
  let isMidLine = false;
  const endLine = () => {
    if (isMidLine) output.line("");
    isMidLine = false;
  };
  try {
    for await (const event of events) {
      cursor = event.cursor;
      if (output.json) output.record(event);
      else if (event.type === "reset") {
        endLine();
        output.note("Earlier output was taken back, because the work that wrote it did not count.");
      } else if (typeof event.value !== "string") {
        endLine();
        output.record(event.value);
      } else if (event.value !== "") {
        output.text(event.value.replaceAll("\r", "").replace(/[^\n\t]+/g, printable));
        isMidLine = !event.value.endsWith("\n");
      }
      await output.flushed();
    }
  } finally {
    endLine();
  }
  return cursor;
}
