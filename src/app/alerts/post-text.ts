/**
 * Builds one post from the alerts whose status has changed since the last post (the "unposted"
 * ones). Alerts of one kind and cause share a paragraph, and consequences follow their cause:
 *
 *     etask: shop
 *     ERROR {code}: {headline}. Cause: {cause}. Next: {hint}
 *         Caution: {caution}
 *         Run: {command}
 *         ↳ WARNING {code}: {headline}. Cause: {cause}. Next: {hint}
 *             Also: {headline}; {headline}; and others (6 tasks in all)
 *             For the first only, run: {command}
 *             To list them all, run: {command}
 */

import { byIncident } from "../../base/collections/by-cause.ts";
import { counted } from "../../base/text/counted.ts";
import { printable } from "../../base/text/printable.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import { TYPES_MAX } from "../../diagnosis/leftovers.ts";
import type { AlertPost } from "./alert-options.ts";
import { isOpen, type LedgerEntry } from "./ledger.ts";
import type { Quotes } from "./quote.ts";
import { partsOf } from "./texts.ts";

/** A post lists at most this many top-level paragraphs, and only counts the other alerts. */
const LISTED_MAX = 10;
/** The most paragraphs that are listed beneath one cause. */
const NESTED_MAX = 5;
/** The most headlines that a paragraph shows besides its first. */
const ALSO_MAX = 2;
/** Chat services cut or refuse a long text, so paragraphs beyond this size are only counted. */
const POST_BYTES_MAX = 16_000;
const DOCTOR = "etask doctor";
/** The codes whose tasks `etask findings list` shows. */
const LASTING_CODES = [
  "undo-failed",
  "outcome-unknown",
  "hook-failed",
  "hook-missing",
  "replaced-too-late",
];
/** The codes whose tasks are in the state `scheduled`. */
const SCHEDULED_CODES = ["retry-later", "replay-failed"];

type Alike = readonly [LedgerEntry, ...LedgerEntry[]];

interface Paragraph {
  readonly alike: Alike;
  readonly isUnposted: boolean;
  readonly isConsequence: boolean;
}

/**
 * Builds one post about the `unposted` alerts. `all` is every known alert, among which their causes
 * are found. `quotes` has the users' texts to quote, by alert id. A name such as `@channel` gets a
 * zero-width space, so that it notifies nobody.
 */
export function alertOf(
  title: string,
  unposted: readonly LedgerEntry[],
  all: readonly LedgerEntry[] = unposted,
  quotes: ReadonlyMap<string, Quotes> = new Map(),
): AlertPost {
  const lines: string[] = [];
  const unlisted = new Set(unposted);
  for (const paragraph of paragraphsOf(unposted, all)) {
    const added = linesOf(paragraph, quotes);
    if (Buffer.byteLength([...lines, ...added].join("\n")) > POST_BYTES_MAX) break;
    lines.push(...added);
    for (const alert of paragraph.alike) unlisted.delete(alert);
  }
  if (unlisted.size > 0) {
    const kinds = new Set([...unlisted].map(({ status, code }) => `${status} ${code}`));
    lines.push(`And ${unlisted.size} more (${[...kinds].join(", ")})`, `    Run: ${DOCTOR}`);
  }
  const text = [title, ...lines]
    .map((line) => printable(line))
    .join("\n")
    .replace(/@(?=(channel|here|everyone|all)\b)/gi, "@\u200b");
  // An unposted alert is never `new`; the test only narrows the type.
  const findings = unposted.flatMap(({ id, code, status }) =>
    status === "new" ? [] : { id, code, status },
  );
  return { text, findings };
}

/** The paragraphs of a post: each cause, followed by its consequences. */
function paragraphsOf(unposted: readonly LedgerEntry[], all: readonly LedgerEntry[]): Paragraph[] {
  const isUnposted = ([first]: Alike) => unposted.includes(first);
  const candidates = all.filter((alert) => unposted.includes(alert) || isOpen(alert));
  const kindOf = (alert: LedgerEntry) =>
    unposted.includes(alert)
      ? paragraphKind(representativeOf(alert, unposted))
      : alert.kind && JSON.stringify([alert.code, alert.kind]);
  return byIncident(candidates, ({ id }) => id, kindOf)
    .filter(({ alike, consequences }) => [alike, ...consequences].some(isUnposted))
    .slice(0, LISTED_MAX)
    .flatMap(({ alike: cause, consequences }) => {
      // When a cause is posted, its consequences that were posted earlier are repeated beneath it.
      const repeats = isUnposted(cause) && cause[0].status !== "resolved";
      const earlier = repeats ? consequences.filter((each) => !isUnposted(each)) : [];
      const nested = [...consequences.filter(isUnposted), ...earlier].slice(0, NESTED_MAX);
      return [cause, ...nested].map((alike) => {
        return { alike, isUnposted: isUnposted(alike), isConsequence: alike !== cause };
      });
    });
}

/**
 * An alert with nothing of its own to say joins the first of its kind. It may only count further
 * tasks, or have ended without leftovers.
 */
function representativeOf(alert: LedgerEntry, unposted: readonly LedgerEntry[]): LedgerEntry {
  const { rest, isLabelled, hasStep, caution } = partsOf(alert);
  const addsNothing = alert.status === "resolved" ? rest === "" : isLabelled && !hasStep;
  if (!addsNothing || caution !== "") return alert;
  const fields = ["code", "kind", "status", "causedBy"] as const;
  return unposted.find((other) => fields.every((name) => other[name] === alert[name])) ?? alert;
}

/**
 * What the alerts of one paragraph have in common. Only their headlines and commands may differ, so
 * that no alert loses its step or its caution.
 */
function paragraphKind(alert: LedgerEntry): string | undefined {
  const { code, kind, status, advice } = alert;
  if (kind === undefined) return undefined;
  const { rest, isLabelled, caution } = partsOf(alert);
  // Without labels, the advice cannot be told apart from its command.
  return JSON.stringify([code, kind, status, rest, isLabelled ? caution : advice]);
}

function linesOf(
  { alike, isUnposted, isConsequence }: Paragraph,
  quotes: ReadonlyMap<string, Quotes>,
): string[] {
  const [first] = alike;
  const { status, code } = first;
  const isNews = isUnposted && status !== "resolved";
  const quote = isNews ? quotes.get(first.id) : undefined;
  const { caution, command } = partsOf(first);
  const isGroup = alike.length > 1;
  const isFirstOnly = isNews && alike.some((alert) => partsOf(alert).command !== command);
  const list = isGroup && isNews && listCommand(alike);
  const lines = [
    isGroup && alsoLine(alike),
    quote?.label && `Label of one task: "${quote.label}"`,
    quote?.message && `Message: "${quote.message}"`,
    caution,
    command && (isFirstOnly ? forFirstOnly(command) : command),
    list && !command.endsWith(list) && `To list them all, run: ${list}`,
    isFirstOnly && list !== DOCTOR && `For the commands of the others, run: ${DOCTOR}`,
  ];
  const [prefix, indent] = isConsequence ? ["    ↳ ", "        "] : ["", "    "];
  return [
    `${prefix}${isUnposted ? status.toUpperCase() : "ONGOING"} ${code}: ${shownMessage(first)}`,
    ...lines.flatMap((line) => (line ? indent + line : [])),
  ];
}

function forFirstOnly(command: string): string {
  return `For the first only, ${command.charAt(0).toLowerCase()}${command.slice(1)}`;
}

function shownMessage(alert: LedgerEntry): string {
  if (!quotesEndedProblem(alert)) return alert.message;
  const { rest, isLabelled } = partsOf(alert);
  return `no longer the case: ${shownHeadline(alert)}${isLabelled ? "" : rest}`;
}

function shownHeadline(alert: LedgerEntry): string {
  const { headline } = partsOf(alert);
  return quotesEndedProblem(alert) ? `"${headline}"` : headline;
}

/** Whether the headline still states a problem that has ended. An incident's end has its own. */
function quotesEndedProblem({ status, incident }: LedgerEntry): boolean {
  return status === "resolved" && incident === undefined;
}

/** Names the other alerts of a paragraph, and counts the tasks of all. */
function alsoLine(alike: Alike): string {
  const others = alike.slice(1);
  const named = others.slice(0, ALSO_MAX).map(shownHeadline);
  const unnamed = others.length > ALSO_MAX ? ["and others"] : [];
  const line = `Also: ${[...named, ...unnamed].join("; ")}`;
  const isAboutTasks = alike.every(({ tasks }) => tasks !== undefined);
  if (!isAboutTasks) return `${line} (${counted(alike.length, "finding")} in all)`;
  const sum = alike.reduce((total, { tasks = 0 }) => total + tasks, 0);
  const isLowerBound = alike.some(({ message }) => message.startsWith("at least "));
  return `${line} (${isLowerBound ? "at least " : ""}${counted(sum, "task")} in all)`;
}

/** The command that lists the tasks of these alerts, or else the findings themselves. */
function listCommand(alike: Alike): string {
  const [{ code, incident }] = alike;
  if (LASTING_CODES.includes(code)) return "etask findings list";
  const typesOfEach = alike.map((alert) => alert.incident?.filter.name ?? alert.affected?.types);
  const types = new Set(typesOfEach.flatMap((each) => each ?? []));
  if (typesOfEach.includes(undefined) || types.size > TYPES_MAX) return DOCTOR;
  const list = ["etask tasks list", ...[...types].map((name) => shellOption("--name", name))];
  if (SCHEDULED_CODES.includes(code)) return [...list, "--state scheduled"].join(" ");
  if (!incident) return DOCTOR;
  const [since] = alike.flatMap((alert) => alert.incident?.filter.since ?? []).sort();
  return [...list, `--state ${incident.filter.state ?? "failed"} --since ${since}`].join(" ");
}
