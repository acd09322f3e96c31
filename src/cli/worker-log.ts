/**
 * Creates the pino log of long-running commands such as `etask worker` and `etask beat`: coloured
 * text on a terminal, and JSON lines elsewhere. The messages are defined in
 * `base/events/event-texts.ts`; their `facts` are the structured fields of a log line.
 */

import { type DestinationStream, type Logger as Pino, pino } from "pino";
import {
  type Logger,
  logEvents,
  logText,
  withoutRepeatedFields,
} from "../base/events/event-log.ts";
import type { LogLevel as Level } from "../base/events/event-texts.ts";
import { printableJson } from "../base/text/printable.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Colour, Output } from "./output.ts";
import { TaskTimeline, withoutTimelineEvents } from "./task-timeline.ts";

/** Log levels; `silent` turns the log off. */
export type WorkerLogLevel = Level | "silent";

const COLOURS: Readonly<Record<Level, Colour>> = {
  debug: "faint",
  info: "good",
  warn: "warn",
  error: "bad",
};

/** Whether the log is text for people, and not JSON. */
export function isPretty(output: Output): boolean {
  return output.terminal && !output.json;
}

/** Creates a log on stdout: aligned text on a terminal, JSON lines elsewhere and with `--json`. */
export function createWorkerLog(output: Output, level: WorkerLogLevel): Pino {
  return pino(
    {
      level,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    isPretty(output) ? prettyLines(output) : jsonLines(),
  );
}

function jsonLines(): DestinationStream {
  const destination = pino.destination({ fd: 1, sync: true });
  // Work continues if the log cannot be written, for example because the disk is full.
  destination.on("error", () => {});
  return { write: (line) => destination.write(`${printableJson(line.trimEnd())}\n`) };
}

/** The logger by which an app writes its events to `log`. */
export function loggerOf(log: Pino): Logger {
  return {
    debug: (text, facts) => log.debug(withoutRepeatedFields(text, facts), text),
    info: (text, facts) => log.info(withoutRepeatedFields(text, facts), text),
    warn: (text, facts) => log.warn(withoutRepeatedFields(text, facts), text),
    error: (text, facts) => log.error(withoutRepeatedFields(text, facts), text),
  };
}

/**
 * Logs this process's events, plus a line for each thing that a task does. Returns a
 * function that stops both.
 */
export function logWithTimeline(log: Pino, clock: Clock): () => void {
  const timeline = new TaskTimeline(loggerOf(log), clock);
  const endEvents = logEvents(withoutTimelineEvents(loggerOf(log)));
  return () => {
    endEvents();
    timeline[Symbol.dispose]();
  };
}

function prettyLines(output: Output): DestinationStream {
  return { write: (line) => output.paintedLine(prettyLine(line, output)) };
}

/** Formats one of pino's JSON lines, as in `12:30:05.123 INFO  worker started  queues=default`. */
export function prettyLine(line: string, output: Output): string {
  const { level, time, msg, pid: _pid, hostname: _hostname, ...facts } = JSON.parse(line);
  const clockTime = String(time).slice(11, 23);
  const colour = COLOURS[level as Level] ?? "strong";
  const label = output.paint(colour, String(level).toUpperCase().padEnd(5));
  const faint = (text: string) => output.paint("faint", text);
  return `${faint(clockTime)} ${label} ${logText(String(msg), facts, faint)}`;
}
