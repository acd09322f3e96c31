/**
 * Warns about times on the command line that may not mean what the user intended. For example,
 * `--timeout 30` means 30 milliseconds, `1.500s` means one and a half seconds, and a date without a
 * time means midnight in UTC. The notes are printed before the command runs; they refuse nothing.
 */
import type { Command } from "commander";
import { isDay } from "../base/time/date.ts";
import { type Duration, durationMs, durationText, typedDuration } from "../base/time/duration.ts";

/** Flags that take a duration. */
const DURATION = /<duration>$|^--catch-up /;
/** Flags that take a time in the past: how long ago it was, or a date. */
const SINCE_OR_UNTIL = /^--(since|until) /;
/** A decimal point that reads as a thousands separator in many countries. */
const DOTTED = /^[1-9]\d{0,2}\.\d{3}\s*(ms|s|m|h|d)$/;

/** Returns a note for each such value among the command's options, saying how it is read. */
export function impliedUnits(command: Command): readonly string[] {
  return command.options.flatMap((option) => {
    const value: unknown = command.getOptionValue(option.attributeName());
    if (typeof value !== "string") return [];
    const meaning = meaningOf(option.flags, value.trim());
    return meaning === undefined ? [] : [`${option.long} ${value.trim()} means ${meaning}`];
  });
}

function meaningOf(flags: string, text: string): string | undefined {
  const isPast = SINCE_OR_UNTIL.test(flags);
  if (isDay(text) && (isPast || flags === "--at <moment>")) {
    return `${text}T00:00:00Z, the start of that day in UTC.`;
  }
  if (!isPast && !DURATION.test(flags)) return undefined;
  return impliedDuration(typedDuration(text), isPast ? " ago" : "");
}

/**
 * Explains a duration that has no unit or a misleading dot; `undefined` for any other. `ago` is
 * appended to the duration, and `quote` surrounds the suggested spelling.
 */
export function impliedDuration(given: Duration, ago = "", quote = ""): string | undefined {
  if (typeof given === "string") {
    if (!DOTTED.test(given)) return undefined;
    const ms = durationMs("A duration", given, 0, Number.MAX_SAFE_INTEGER);
    return `${durationText(ms)}${ago}: the dot is a decimal point.`;
  }
  if (typeof given !== "number" || given <= 0) return undefined;
  return (
    `${durationText(given)}${ago}: a number without a unit is milliseconds. ` +
    `For seconds, write ${quote}${given}s${quote}.`
  );
}
