/** What etask does never depends on the wording of its own messages. */
import { expect, test } from "vitest";
import { filesIn, textOf } from "./files.ts";

const SOURCES = filesIn("src", /(?<!\.test)\.ts$/).filter((path) => !path.includes("/generated/"));
const EXPLAINERS = /^src\/(diagnosis|broker\/why|dashboard\/views)\//;

const READS_TEXT =
  /\b(message|text|headline|advice|hint|remedy|command|waitsFor)\??\.(startsWith|endsWith|includes|match|split|indexOf)\(|\.(test|exec)\(([\w.?]*\.)?(message|text|waitsFor)\b|\.(message|text|remedy|command) [!=]== (?!undefined)/;
/** A reason of a snooze may be any text, so no constant and no phrase may be compared with it. */
const READS_SNOOZE = /\bwaitsFor [!=]== ([A-Z]|"[^"]* )/;
/** Also in a sentence, where the compiler does not see it. */
const WRITES_CHANGE =
  /^(?!\s*(\/?\*|\/\/)).*(etask (tasks (retry|cancel|edit|remove|resolve|signal)|agents (drain|resume|forget)|queues (resume|purge|set)|limits (set|resume|pause)|schedules (pause|resume|remove)|store (repair|upgrade|resume)|findings dismiss)\b(?!.*--dry-run)|\bfixCommand\()/;

/** The lines that may read a text, because they only choose words. */
const WORDING: Readonly<Record<string, RegExp>> = {
  // These read the errors of other programs.
  "src/diagnosis/gist.ts": /./,
  "src/diagnosis/system-errors.ts": /./,
  // These avoid saying a thing twice.
  "src/broker/why/statement.ts": /includes\(innerCode\)|const sentences =/,
  "src/broker/why/why-steps.ts": /IN_PROGRESS/,
  "src/dashboard/views/concerns.ts": /endsWith\("\."\)/,
};

/** etask/bullmq has only the public API, where the reason alone identifies its own snooze. */
const OWN_SNOOZE = Object.fromEntries(
  ["drained", "limiter", "queue-events", "stored-job"].map((name) => [
    `src/bullmq/${name}.ts`,
    /GETS_LIMIT/,
  ]),
);

function linesWith(pattern: RegExp, paths: readonly string[], allowed: typeof WORDING = {}) {
  return paths.flatMap((path) =>
    textOf(path)
      .split("\n")
      .filter((line) => pattern.test(line) && !allowed[path]?.test(line))
      .map((line) => `${path}: ${line.trim()}`),
  );
}

const explainers = SOURCES.filter((path) => EXPLAINERS.test(path));

test("tidy: findings and reasons are judged by their fields, not by their texts", () => {
  expect(linesWith(READS_TEXT, explainers, WORDING)).toEqual([]);
  expect(linesWith(READS_SNOOZE, SOURCES, OWN_SNOOZE)).toEqual([]);
});

test("tidy: all advice that changes something is in changes.ts, where it needs a case", () => {
  const others = explainers.filter((path) => !/why\/(fix|changes)\.ts$/.test(path));
  expect(linesWith(WRITES_CHANGE, others)).toEqual([]);
});

test.each([
  [READS_TEXT, "message.endsWith(OVERLAP)"],
  [READS_TEXT, 'finding.command?.startsWith("etask tasks retry ")'],
  [READS_TEXT, "reason.remedy === retry"],
  [READS_SNOOZE, "waitsFor === MISSING_KEY"],
  [WRITES_CHANGE, ["`etask agents drain $", "{name}`"].join("")],
])("tidy: the rules about texts find case %#", (pattern, line) => {
  expect(line).toMatch(pattern);
});
