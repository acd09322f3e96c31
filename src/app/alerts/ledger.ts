/**
 * Pure functions that decide which alerts to post, and when. Their state is the ledger, which is
 * updated once in each round of 10 s. Times are counted in rounds, so no clock has to be right.
 *
 * An alert is `new` in its first round, then `warning` or `error`, and `resolved` once its finding
 * has stayed away. It is unposted while its status differs from the last one posted (`told`).
 */
import { shortened } from "../../base/text/printable.ts";
import { digestOf } from "../../base/values/digest.ts";
import { adviceOf, FACTS, type Finding, type Incident } from "../../diagnosis/finding.ts";
import { type Affected, affectedBy, TYPES_MAX } from "../../diagnosis/leftovers.ts";
import { withoutRoutine } from "../../task/failure-kind.ts";
import { isId, isQueue } from "../../task/keys/names.ts";
import { ROUND_MS } from "./alert-options.ts";

const MINUTE = 60_000 / ROUND_MS;
/** Rounds without its finding until an alert is resolved (`again`: after a return), or dropped. */
const GONE = { once: MINUTE, again: 15 * MINUTE, forgotten: 60 * MINUTE };
/** After a burst of posts, there is one in this many rounds. */
const PACE = 5 * MINUTE;
const BURST = 5;
const ALERTS_MAX = 200;
const LENGTH_MAX = { message: 500, advice: 600 };

/** What is known of one finding. */
export interface LedgerEntry {
  readonly id: string;
  readonly code: string;
  readonly status: "new" | "warning" | "error" | "resolved";
  readonly told?: LedgerEntry["status"];
  readonly message: string;
  readonly advice: string;
  /** Rounds since it was last found. */
  readonly gone: number;
  readonly hasReturned?: boolean;
  /** It stays new until this time. */
  readonly dueAt?: number | undefined;
  /** The id of the alert that it follows from. */
  readonly causedBy?: string | undefined;
  /** One of these is kept, so that the last post can say what is left. */
  readonly incident?: Incident | undefined;
  readonly affected?: Affected | undefined;
}

/** The alerts of one webhook. */
export interface AlertLedger {
  readonly alerts: readonly LedgerEntry[];
  /** Rises by {@link PACE} with each post, and falls by one in each round. */
  readonly spent: number;
  /** Posts that failed in a row, and the rounds until the next try. */
  readonly failures: number;
  readonly wait: number;
}

/** The ledger before the first round. */
export const NO_ALERTS: AlertLedger = { alerts: [], spent: 0, failures: 0, wait: 0 };

/** The ledger after a round with these findings. Those without a start begin `now`. */
export function afterRound(
  ledger: AlertLedger,
  findings: readonly Finding[],
  now = 0,
): AlertLedger {
  const { known, found, idOf } = matched(ledger, findings);
  const counted = new Set(findings.flatMap((each) => each[FACTS]?.counts ?? []).map(idOf));
  const unlisted = (alert: LedgerEntry) =>
    counted.has(alert.id) && alert.status !== "resolved"
      ? { ...alert, gone: 0 }
      : whenMissing(alert);
  const alerts = [
    ...[...found].map(([id, finding]) => whenFound(id, finding, known.get(id), idOf, now)),
    ...ledger.alerts.filter(({ id }) => !found.has(id)).flatMap(unlisted),
  ];
  // A cause does not wait for its second round if its consequences are posted now.
  const awaited = new Set(alerts.filter(isUnposted).map(({ causedBy }) => causedBy));
  const open = new Set(alerts.flatMap(({ id, status }) => (status === "resolved" ? [] : id)));
  const withCauses = alerts.map((alert) => {
    const { id, status, causedBy } = alert;
    const finding = found.get(id);
    if (!finding) return alert;
    if (status === "new") return awaited.has(id) ? whenFound(id, finding, alert, idOf, now) : alert;
    // A consequence that outlasts its cause is posted again, now with its own advice.
    if (!open.has(id) || !causedBy || finding.causedBy || open.has(causedBy)) return alert;
    const { told: _told, causedBy: _cause, ...untold } = alert;
    return whenFound(id, finding, untold, idOf, now);
  });
  return aged(ledger, withCauses.slice(0, ALERTS_MAX));
}

/** The tasks that the open alerts have named last. */
export function openTasksIn({ alerts }: AlertLedger): string[] {
  return alerts.flatMap(({ status, affected }) =>
    status === "resolved" ? [] : (affected?.task ?? []),
  );
}

/** The findings by the ids of their alerts. */
export function byAlertId(ledger: AlertLedger, findings: readonly Finding[]): Map<string, Finding> {
  return matched(ledger, findings).found;
}

function matched(ledger: AlertLedger, findings: readonly Finding[]) {
  const known = new Map(ledger.alerts.map((alert) => [alert.id, alert]));
  const formerIds = new Map(findings.map((each) => [keyOf(each), formerId(each, known)]));
  const idOf = (key: string) => formerIds.get(key) ?? digestOf(key);
  const found = new Map(findings.map((each) => [idOf(keyOf(each)), each]));
  return { known, found, idOf };
}

function keyOf({ key, message }: Finding): string {
  return key ?? message;
}

/** The ledger after a round without a new check. Time passes, but only a check changes a status. */
export function afterRepeatedRound(ledger: AlertLedger): AlertLedger {
  const older = (alert: LedgerEntry) =>
    alert.gone > 0 ? { ...alert, gone: alert.gone + 1 } : alert;
  return aged(ledger, ledger.alerts.map(older));
}

function aged(ledger: AlertLedger, alerts: readonly LedgerEntry[]): AlertLedger {
  return {
    alerts,
    spent: Math.max(0, ledger.spent - 1),
    failures: ledger.failures,
    wait: Math.max(0, ledger.wait - 1),
  };
}

/**
 * compat(data): the default key of 0.6.0 was the message without its durations and sizes, and the
 * keys of 0.7.0 had no errors. An alert that is stored as open under such a key keeps its id, or an
 * upgrade would report it as resolved.
 */
function formerId(finding: Finding, known: Map<string, LedgerEntry>) {
  const { message, headline = message } = finding;
  if (known.has(digestOf(keyOf(finding)))) return undefined;
  return [message, headline, `${headline}.`]
    .map((text) => text.replace(/\d[\d.]* ?[smhdM]\w*/g, ""))
    .concat(finding[FACTS]?.formerKey ?? [])
    .map((key) => digestOf(key))
    .find((id) => known.has(id) && known.get(id)?.status !== "resolved");
}

/** The entry of an alert whose finding is there in this round. */
function whenFound(
  id: string,
  finding: Finding,
  before: LedgerEntry | undefined,
  idOf: (key: string) => string,
  now: number,
): LedgerEntry {
  const { check, code = check, level, message } = finding;
  const advice = adviceOf(finding);
  const toldCause = before?.told && before.status !== "resolved" ? before.causedBy : undefined;
  const causedBy = finding.causedBy ? idOf(finding.causedBy) : toldCause;
  const texts = boundedTexts({ message, advice });
  const incident = mergeIncident(before?.incident, finding[FACTS]?.incident);
  const affected = incident ? undefined : mergeAffected(before, affectedBy(finding, now));
  const { graceMs } = finding[FACTS] ?? {};
  if (!before || (graceMs && before.status === "resolved" && !isUnposted(before))) {
    const dueAt = graceMs && now + graceMs;
    return { id, code, ...texts, causedBy, incident, affected, dueAt, status: "new", gone: 0 };
  }
  if (before.status === "new" && graceMs && now < (before.dueAt ?? 0)) return before;
  const isBack = before.status === "resolved";
  if (isBack && before.gone > 0) return { ...before, gone: 0 };
  const status = level === "error" || before.status === "error" ? "error" : "warning";
  const alert = {
    ...before,
    status,
    causedBy,
    incident,
    affected,
    gone: 0,
    ...(isBack && { hasReturned: true }),
  } as const;
  return isUnposted(alert) ? { ...alert, code, ...texts } : alert;
}

type Texts = Pick<LedgerEntry, "message" | "advice">;

/** Shortens the texts of an alert. */
export function boundedTexts({ message, advice }: Texts): Texts {
  return {
    message: wholeSentences(message, LENGTH_MAX.message),
    // A command that is cut short could do something else.
    advice: advice.length > LENGTH_MAX.advice ? "For the remedy, run: etask doctor" : advice,
  };
}

/** Half a sentence of advice can say the opposite of the whole one. */
function wholeSentences(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text;
  const end = text.lastIndexOf(". ", lengthMax);
  return end > lengthMax / 2 ? text.slice(0, end) : shortened(text, lengthMax);
}

/**
 * Merges two rounds' views of an incident. It keeps the earlier start, stays unsafe to retry if it
 * ever was, and keeps excluding failures with `noAlert`.
 */
function mergeIncident(
  before: Incident | undefined,
  now: Incident | undefined,
): Incident | undefined {
  if (!before || !now) return now ?? before;
  const { since } = before.filter.since < now.filter.since ? before.filter : now.filter;
  const { error } = before.filter;
  const isNarrower = now.filter.error !== undefined && error === withoutRoutine(now.filter.error);
  const filter = { ...now.filter, since, ...(isNarrower && { error }) };
  return { ...now, filter, mayRetry: before.mayRetry && now.mayRetry };
}

/** While an alert is open, it keeps its beginning and the types that it has had. */
function mergeAffected(
  alert: LedgerEntry | undefined,
  now: Affected | undefined,
): Affected | undefined {
  const before = alert?.status === "resolved" ? undefined : alert?.affected;
  if (!before || !now) return now ?? before;
  const { types, ...rest } = now;
  const all = before.types && types && [...new Set([...before.types, ...types])];
  const { since } = before.since < now.since ? before : now;
  return { ...rest, ...(all && all.length <= TYPES_MAX && { types: all }), since };
}

/** The entry of an alert whose finding is missing in this round; none if it can be dropped. */
function whenMissing(alert: LedgerEntry): LedgerEntry[] {
  const gone = alert.gone + 1;
  if (alert.status === "new" || (gone > GONE.forgotten && !isUnposted(alert))) return [];
  const isResolved = gone >= (alert.hasReturned ? GONE.again : GONE.once);
  return [{ ...alert, gone, ...(isResolved && { status: "resolved", advice: "" }) }];
}

function isUnposted({ status, told }: LedgerEntry): boolean {
  return status !== "new" && status !== told;
}

/** The alerts to post now. Posts are rate-limited, except for a new kind of problem. */
export function unpostedIn({ alerts, spent, wait }: AlertLedger): LedgerEntry[] {
  const unposted = alerts.filter(isUnposted);
  const isNewKind = ({ code, status }: LedgerEntry) =>
    status !== "resolved" && !alerts.some((each) => each.code === code && each.told === status);
  return wait === 0 && (spent <= (BURST - 1) * PACE || unposted.some(isNewKind)) ? unposted : [];
}

/** The ledger after a confirmed post. Open alerts keep their first sentence for the last post. */
export function afterPost(ledger: AlertLedger): AlertLedger {
  const alerts = ledger.alerts.map((alert) => {
    if (!isUnposted(alert)) return alert;
    const [message = ""] = alert.status === "resolved" ? [] : alert.message.split(". ");
    return { ...alert, told: alert.status, message, advice: "" };
  });
  return { ...NO_ALERTS, alerts, spent: Math.min(ledger.spent + PACE, BURST * PACE) };
}

/** The ledger after a post has failed. `askedMs` is the webhook's `Retry-After`. */
export function afterFailedPost(ledger: AlertLedger, askedMs = 0): AlertLedger {
  const asked = Math.min(Math.ceil(askedMs / ROUND_MS), 60 * MINUTE);
  const wait = Math.max(asked, Math.min(2 ** ledger.failures, PACE));
  return { ...ledger, failures: ledger.failures + 1, wait };
}

/** The ledger in a stored record; an empty one if it is damaged. */
export function ledgerIn(stored: unknown): AlertLedger {
  const { alerts, spent, failures, wait } = Object(stored);
  const isAlert = (alert: unknown) => {
    const { id, code, status, message, advice, gone, incident, affected } = Object(alert);
    if (affected !== undefined && !isAffected(affected)) return false;
    const texts = [id, code, status, message, advice];
    if (incident !== undefined) texts.push(...Object.values(Object(incident?.filter)));
    const hasTime = incident === undefined || Date.parse(incident?.filter?.since) >= 0;
    return gone >= 0 && hasTime && texts.every((text) => typeof text === "string");
  };
  if (!Array.isArray(alerts) || ![spent, failures, wait].every(Number.isInteger)) return NO_ALERTS;
  return { alerts: alerts.filter(isAlert), spent, failures, wait };
}

function isAffected(stored: unknown): boolean {
  const { types = [], queue, task, since } = Object(stored);
  return (
    Array.isArray(types) &&
    types.every((name) => typeof name === "string") &&
    (queue === undefined || isQueue(queue)) &&
    (task === undefined || isId(task)) &&
    typeof since === "string" &&
    Date.parse(since) >= 0
  );
}
