/**
 * The two texts that the ledger stores for an alert, and the places of a finding's parts:
 *
 *     message:  {headline}. Cause: {cause}. Next: {hint}
 *     advice:   Caution: {caution}\nRun: {command}
 *
 * Only the headline is always there.
 *
 * compat(live, 0.11): the parts have no fields of their own, because 0.11 posts and rewrites only
 * these two texts. compat(data): those of 0.9.0 have no labels, and are posted as they are.
 */

import { printable, shortened } from "../../base/text/printable.ts";
import type { Finding } from "../../diagnosis/finding.ts";

/** What a post says about one alert. */
export interface Texts {
  readonly message: string;
  readonly advice: string;
}

const CAUSE = ". Cause: ";
const NEXT = ". Next: ";
const CAUTION = "Caution: ";
/**
 * Each part has its own bound, so that a long one cannot displace another. A step and a command
 * have space for the longest step name in ASCII. A full ledger still fits into one stored value.
 */
const BYTES_MAX = { statement: 500, hint: 1_400, caution: 400, command: 1_600 };
const NAME_LENGTH_MAX = 60;
/** A quoted text, or a word. */
const NAME = /"(?:[^"\\]|\\.)*"|[^\s"]+/g;
const SEE_DOCTOR = "For the full advice, run: etask doctor";

/** The texts of a finding's alert. They omit its details. */
export function textsOf(finding: Finding): Texts {
  const { message, headline = message, cause, hint = "", caution = "" } = finding;
  const step = withShortNames(withoutPeriod(hint), BYTES_MAX.hint);
  const warning = withShortNames(caution, BYTES_MAX.caution);
  const what = boundedStatement(headline) + (cause ? CAUSE + boundedStatement(cause) : "");
  // Half a sentence of advice can say the opposite of the whole one.
  if (bytesOf(step) > BYTES_MAX.hint || bytesOf(warning) > BYTES_MAX.caution) {
    return { message: what, advice: SEE_DOCTOR };
  }
  const command = commandLineOf(finding);
  // A command that is cut short could do something else.
  const fits = bytesOf(command) <= BYTES_MAX.command;
  const lines = [warning && CAUTION + warning, fits ? command : SEE_DOCTOR];
  return { message: what + (step && NEXT + step), advice: lines.filter(Boolean).join("\n") };
}

/** The command after the words that join it to the step, as in `Or run: etask beat`. */
function commandLineOf(finding: Finding): string {
  const { advice = "", hint = "", caution = "", commandTemplate } = finding;
  const command = commandTemplate ?? finding.command;
  const afterStep = advice.replace(caution, "").replace(withoutPeriod(hint), "");
  if (command === undefined) return hint ? "" : printable(afterStep.trim());
  const connector = afterStep.endsWith(command) ? afterStep.slice(0, -command.length) : "";
  const words = connector.replace(/^[\s,.:;]+/, "").trim() || "run:";
  return printable(`${words.charAt(0).toUpperCase()}${words.slice(1)} ${command}`);
}

/** A headline, a cause or a list of leftover tasks, within its bound. */
export function boundedStatement(text: string): string {
  let bounded = withShortNames(withoutPeriod(text), BYTES_MAX.statement);
  for (let length = BYTES_MAX.statement; bytesOf(bounded) > BYTES_MAX.statement; length -= 20) {
    bounded = shortened(bounded, length);
  }
  return bounded;
}

/** Shortens the names in a sentence that is too long, so that its other words all stay. */
function withShortNames(sentence: string, bytesMax: number): string {
  const line = printable(sentence);
  if (bytesOf(line) <= bytesMax) return line;
  const half = NAME_LENGTH_MAX / 2;
  return line.replace(NAME, (name) =>
    name.length > NAME_LENGTH_MAX ? `${name.slice(0, half)}…${name.slice(-half)}` : name,
  );
}

function bytesOf(text: string): number {
  return Buffer.byteLength(JSON.stringify(text));
}

function withoutPeriod(sentence: string): string {
  return sentence.replace(/\.$/, "");
}

/** The parts of an alert's texts. Those that it lacks are empty. */
export interface Parts {
  readonly headline: string;
  /** The rest of the message, from the period that ends the headline. */
  readonly rest: string;
  /** Whether `rest` has the cause or the next step, rather than what an ended problem has left. */
  readonly isLabelled: boolean;
  readonly hasStep: boolean;
  readonly caution: string;
  readonly command: string;
}

/** Splits the stored texts. Joined again, the parts lose nothing. */
export function partsOf({ message, advice }: Texts): Parts {
  const labels = [CAUSE, NEXT].map((label) => message.indexOf(label)).filter((at) => at >= 0);
  const isLabelled = labels.length > 0;
  const [firstSentence = ""] = message.split(". ");
  const headline = isLabelled ? message.slice(0, Math.min(...labels)) : firstSentence;
  const [caution = ""] = advice.startsWith(CAUTION) ? advice.split("\n") : [];
  const command = advice.slice(caution.length).trim();
  const rest = message.slice(headline.length);
  return { headline, rest, isLabelled, hasStep: rest.includes(NEXT), caution, command };
}
