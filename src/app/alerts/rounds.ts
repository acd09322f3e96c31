/**
 * Posts findings to a webhook or a function. Of the processes that have the same webhook, or a
 * function and the same app name, one is the **poster** and one its **deputy**. Neither needs to be
 * the Beat, whose absence they report.
 *
 * - The poster writes the ledger before a post, which fences off a former poster, and after it. So
 *   only a crash between the two, or a lost answer, repeats a post.
 * - Only the deputy succeeds the poster. All others read one key in each round.
 * - Without the store nobody can agree on anything. The last poster reports that from its memory,
 *   and the deputy later, because the poster may be gone too.
 */

import { hostname } from "node:os";
import type { Runtime } from "../../base/async/loop.ts";
import { loadAll } from "../../base/async/on-demand.ts";
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import { digestOf } from "../../base/values/digest.ts";
import { UNALERTED } from "../../diagnosis/codes.ts";
import { outageFindings } from "../../diagnosis/diagnose.ts";
import { FACTS, type Finding } from "../../diagnosis/finding.ts";
import { forAlerts } from "../../diagnosis/gist.ts";
import { periodicDiagnosis } from "../../diagnosis/periodic.ts";
import type { Store } from "../../store/store.ts";
import { StoreClosedError, StoreError } from "../../store/store-errors.ts";
import { alertsKey } from "../../task/keys/diagnosis-keys.ts";
import { readOutline } from "../../task/read/outline.ts";
import { viewOf } from "../../task/read/view.ts";
import type { AlertTarget } from "./alert-options.ts";
import { withLastPosts } from "./last-post.ts";
import {
  type AlertLedger,
  afterFailedPost,
  afterPost,
  afterRepeatedRound,
  afterRound,
  byAlertId,
  NO_ALERTS,
  openTasksIn,
  unpostedIn,
} from "./ledger.ts";
import { quoteOf } from "./quote.ts";
import { AlertRole } from "./role.ts";
import { sendWith } from "./sender.ts";
import { alertOf, HTTP_CLIENT, postBody, postTo } from "./webhook.ts";

/** Rounds without the store after which the deputy reports that too. */
const DEPUTY_ROUNDS = 12;

/** What {@link AlertRounds} need. */
export interface AlertRoundsDeps extends Runtime {
  readonly store: Store;
  /** The store through the codec, if there is one. Only the messages to quote are read from it. */
  readonly decoded: Store | undefined;
  readonly target: AlertTarget;
  /** Whether posts quote the messages of errors. */
  readonly hasMessages: boolean;
  /** The first line of each post. */
  readonly title: string;
  /** Aborts when the app closes. */
  readonly signal: AbortSignal;
}

/** Loads what a post to this target needs. */
export async function preparePosts(target: AlertTarget): Promise<void> {
  if (typeof target === "string") await loadAll([HTTP_CLIENT]);
}

/** What one process does in each round of the alerts. */
export class AlertRounds {
  readonly #deps: AlertRoundsDeps;
  readonly #poster: AlertRole;
  readonly #deputy: AlertRole;
  #outage = NO_ALERTS;
  #failedRounds = 0;
  /** The number of the last check whose findings are in the ledger. */
  #check: number | undefined;
  #posting: Promise<unknown> | undefined;

  constructor(deps: AlertRoundsDeps) {
    const digest = digestOf(typeof deps.target === "string" ? deps.target : deps.title);
    this.#deps = deps;
    this.#poster = new AlertRole(deps.store, alertsKey(digest, "poster"), deps);
    this.#deputy = new AlertRole(deps.store, alertsKey(digest, "deputy"), deps);
  }

  /** Resolves when a post that is under way has been recorded. */
  async posted(): Promise<void> {
    await this.#posting?.catch(() => {});
  }

  /** One round. Without `isWanted`, the process only finishes reporting an outage. */
  async run(isWanted: boolean): Promise<void> {
    const { title } = this.#deps;
    const isOpen = this.#outage.alerts.some(({ status }) => status !== "resolved");
    const takesPart = isWanted || isOpen;
    this.#poster.isHeld &&= takesPart;
    this.#deputy.isHeld &&= takesPart;
    this.#outage = afterRound(this.#outage, takesPart ? await this.#takePart() : []);
    await this.#post(`${title}, as seen from ${hostname()}`, this.#outage, (ledger) => {
      this.#outage = ledger;
    });
  }

  /** Returns the outage of the store, if this process has to report one. */
  async #takePart(): Promise<Finding[]> {
    try {
      if (await this.#mayPost()) await this.#postFindings();
      this.#failedRounds = 0;
      return [];
    } catch (error) {
      if (this.#deps.signal.aborted || error instanceof StoreClosedError) return [];
      if (!(error instanceof StoreError)) throw error;
      publish("etask:loop:failed", { loop: "alerts", error });
      this.#failedRounds += 1;
      const mustReport =
        this.#poster.isHeld || (this.#deputy.isHeld && this.#failedRounds >= DEPUTY_ROUNDS);
      if (!mustReport) return [];
      return outageFindings(this.#deps.store, this.#deps.clock, error);
    }
  }

  async #mayPost(): Promise<boolean> {
    const deputy = this.#deputy;
    if (this.#poster.isHeld) deputy.isHeld = false;
    else if (!(await deputy.isAvailable()) || !(await deputy.hold())) return false;
    return this.#poster.isAvailable();
  }

  async #postFindings(): Promise<void> {
    const { store, clock, title, hasMessages, decoded } = this.#deps;
    const poster = this.#poster;
    const diagnosis = periodicDiagnosis(store, clock);
    diagnosis.follow(openTasksIn(poster.ledger));
    const round = await within(diagnosis.round(forAlerts), { signals: [this.#deps.signal] });
    if (!round) return;
    const findings = round.findings.filter(({ code }) => code !== UNALERTED);
    const before = poster.ledger;
    const isRepeated = round.check === this.#check;
    const now = clock.now();
    const next = isRepeated ? afterRepeatedRound(before) : afterRound(before, findings, now);
    const after = await withLastPosts({ store, now, see: forAlerts }, next, before);
    const isHeld = await poster.hold(after).catch((error: unknown) => {
      // The outage is reported by itself, and says nothing about the other findings.
      poster.ledger = before;
      throw error;
    });
    this.#check = round.check;
    if (!isHeld || unpostedIn(after).length === 0) return;
    const quotes = hasMessages ? await quotesOf(after, findings, decoded) : undefined;
    await this.#post(title, after, (ledger) => poster.hold(ledger), quotes);
  }

  async #post(
    title: string,
    ledger: AlertLedger,
    record: (ledger: AlertLedger) => unknown,
    quotes?: ReadonlyMap<string, string>,
  ) {
    const { target, clock } = this.#deps;
    const unposted = unpostedIn(ledger);
    if (unposted.length === 0 || this.#deps.signal.aborted) return;
    const alert = alertOf(title, unposted, ledger.alerts, quotes);
    const sent =
      typeof target === "string"
        ? postTo(target, postBody(alert), clock)
        : sendWith(target, alert, clock);
    this.#posting = sent.then((failure) => {
      if (failure) publish("etask:alert:failed", { reason: failure.reason });
      return record(failure ? afterFailedPost(ledger, failure.waitMs) : afterPost(ledger));
    });
    await this.#posting;
  }
}

/** The messages by the ids of alerts. They stay out of the ledger, which is not encrypted. */
async function quotesOf(
  ledger: AlertLedger,
  findings: readonly Finding[],
  decoded: Store | undefined,
): Promise<Map<string, string>> {
  const found = byAlertId(ledger, findings);
  const quotes = new Map<string, string>();
  for (const { id } of unpostedIn(ledger)) {
    const finding = found.get(id);
    const failure = finding?.[FACTS]?.failure;
    if (!failure) continue;
    // The diagnosis does not decode what it reads.
    const task = decoded && finding.task ? await readOutline(decoded, finding.task) : undefined;
    quotes.set(id, quoteOf((task && viewOf(task).error) ?? failure));
  }
  return quotes;
}
