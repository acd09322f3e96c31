/**
 * Keeps progress bars from flooding a task's log. A progress bar redraws its line by printing `\r`
 * and the new text, as in `10%\r20%\r100%\n`. Like a terminal, this keeps only the last version. A
 * line that is redrawn for a long time is also logged now and then, to show that work goes on.
 */
import type { Clock } from "../../base/time/clock.ts";
import { Terminal } from "./terminal.ts";

/** An unfinished line is shown after this time, and again whenever its age has doubled. */
const FIRST_SHOWN_MS = 60_000;

/** A text as a terminal shows it: without controls, and with the last version of each line. */
export function withoutRedraws(text: string): string {
  const last = (line: string) => line.split("\r").findLast((each) => each.trim() !== "") ?? "";
  const terminal = new Terminal();
  const versions = terminal.write(`${text}\n`);
  const shown = versions.map((line) => (line.endsWith("\r") ? line : `${line}\n`)).join("");
  return shown.split("\n").slice(0, -1).map(last).join("\n");
}

/** Characters that {@link shownEnd} renders, because rendering blocks the event loop. */
const RENDERED_LENGTH_MAX = 262_144;

/** The last `length` characters that a terminal would show of an output. */
export function shownEnd(text: string, length: number): string {
  return withoutRedraws(text.slice(-RENDERED_LENGTH_MAX)).trim().slice(-length);
}

/** Chooses the lines of one stream that go to the log. */
export class Redraws {
  readonly #clock: Pick<Clock, "monotonic">;
  /** The latest version of the unfinished line, unless the log has it. */
  #unloggedVersion = "";
  #lineStartedAt: number | undefined;
  #showAfterMs = FIRST_SHOWN_MS;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** Takes a line, which ends in `\r` if it may be redrawn. Returns the text to log, or "". */
  push(line: string): string {
    this.#unloggedVersion = line.trimEnd() || this.#unloggedVersion;
    if (!line.endsWith("\r")) return this.end();
    const now = this.#clock.monotonic();
    this.#lineStartedAt ??= now;
    const ageMs = now - this.#lineStartedAt;
    if (ageMs < this.#showAfterMs) return "";
    this.#showAfterMs = 2 * ageMs;
    return this.#take();
  }

  /** The line has ended. Returns the text to log, or "". */
  end(): string {
    this.#lineStartedAt = undefined;
    this.#showAfterMs = FIRST_SHOWN_MS;
    return this.#take();
  }

  #take(): string {
    const text = this.#unloggedVersion;
    this.#unloggedVersion = "";
    return text;
  }
}
