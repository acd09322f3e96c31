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
import { outside } from "../../base/events/outside.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import { digestOf } from "../../base/values/digest.ts";
import { UNALERTED } from "../../diagnosis/codes.ts";
import type { Finding } from "../../diagnosis/finding.ts";
import { DIAGNOSIS } from "../../diagnosis/on-demand.ts";
import { ObservedStore } from "../../store/observed-store.ts";
import type { Store } from "../../store/store.ts";
import { StoreClosedError, StoreError } from "../../store/store-errors.ts";
import { alertsKey } from "../../task/keys/diagnosis-keys.ts";
import type { AlertTarget } from "./alert-options.ts";
import {
  type AlertLedger,
  afterFailedPost,
  afterPost,
  afterRepeatedRound,
  afterRound,
  NO_ALERTS,
  newsIn,
  ROUND_MS,
} from "./ledger.ts";
import { AlertRole } from "./role.ts";
import { sendWith } from "./sender.ts";
import { alertOf, HTTP_CLIENT, postBody, postTo } from "./webhook.ts";

/** Early, so that a process that keeps crashing gets a round in. */
const FIRST_ROUND_MS = 2_000;
/** A producer takes part for this many rounds after a write: enough to take over and to post. */
const PRODUCER_ROUNDS = 6;
/** Rounds without the store after which the deputy reports that too. */
const DEPUTY_ROUNDS = 12;

/** What an {@link Alerter} needs. */
export interface AlerterDeps extends Runtime {
  readonly store: Store;
  readonly target: AlertTarget;
  /** The first line of each post. */
  readonly title: string;
  /** Whether a worker or a Beat runs in this process, or its app declares schedules. */
  readonly expectsWork: () => boolean;
}

/** The part of one app in posting alerts. It does not keep the process alive. */
export class Alerter implements AsyncDisposable {
  readonly #deps: AlerterDeps;
  readonly #poster: AlertRole;
  readonly #deputy: AlertRole;
  readonly #ending = new AbortController();
  #outage = NO_ALERTS;
  #failedRounds = 0;
  #roundsLeft = 0;
  /** The number of the last check whose findings are in the ledger. */
  #check: number | undefined;
  #cancel: CancelTimer | undefined;
  #posting: Promise<unknown> | undefined;

  constructor(deps: AlerterDeps) {
    const digest = digestOf(typeof deps.target === "string" ? deps.target : deps.title);
    this.#deps = deps;
    this.#poster = new AlertRole(deps.store, alertsKey(digest, "poster"), deps);
    this.#deputy = new AlertRole(deps.store, alertsKey(digest, "deputy"), deps);
    outside(() => this.#roundAfter(FIRST_ROUND_MS));
  }

  /**
   * Loads all that a post needs, before a deploy can remove it. Never rejects: a round loads again,
   * and reports a failure.
   */
  async prepare(): Promise<void> {
    const isWebhook = typeof this.#deps.target === "string";
    await loadAll(isWebhook ? [DIAGNOSIS, HTTP_CLIENT] : [DIAGNOSIS])?.catch(() => {});
  }

  /** Returns `store` for a producer, which takes part while it writes. */
  observing(store: Store): Store {
    return new ObservedStore(store, () => {
      this.#roundsLeft = PRODUCER_ROUNDS;
      return undefined;
    });
  }

  /** Stops, after a post that is under way has been recorded. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    this.#cancel?.();
    await this.#posting?.catch(() => {});
  }

  #roundAfter(ms: number): void {
    this.#cancel = this.#deps.clock.after(ms, async () => {
      await this.#round().catch((error) => publish("etask:loop:failed", { loop: "alerts", error }));
      if (!this.#ending.signal.aborted) this.#roundAfter(ROUND_MS);
    });
  }

  async #round(): Promise<void> {
    const { title, expectsWork } = this.#deps;
    void this.prepare();
    const isOpen = this.#outage.alerts.some(({ status }) => status !== "resolved");
    const takesPart = this.#roundsLeft > 0 || expectsWork() || isOpen;
    this.#roundsLeft = Math.max(0, this.#roundsLeft - 1);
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
      if (this.#ending.signal.aborted || error instanceof StoreClosedError) return [];
      if (!(error instanceof StoreError)) throw error;
      publish("etask:loop:failed", { loop: "alerts", error });
      this.#failedRounds += 1;
      const mustReport =
        this.#poster.isHeld || (this.#deputy.isHeld && this.#failedRounds >= DEPUTY_ROUNDS);
      if (!mustReport) return [];
      const { outageFindings } = DIAGNOSIS.loaded ?? (await DIAGNOSIS.load());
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
    const { store, clock, title } = this.#deps;
    const poster = this.#poster;
    const { periodicDiagnosis, forAlerts } = DIAGNOSIS.loaded ?? (await DIAGNOSIS.load());
    const finding = periodicDiagnosis(store, clock).round(forAlerts);
    const round = await within(finding, { signals: [this.#ending.signal] });
    if (!round) return;
    const findings = round.findings.filter(({ code }) => code !== UNALERTED);
    const before = poster.ledger;
    const isRepeated = round.check === this.#check;
    const after = isRepeated ? afterRepeatedRound(before) : afterRound(before, findings);
    const isHeld = await poster.hold(after).catch((error: unknown) => {
      // The outage is reported by itself, and says nothing about the other findings.
      poster.ledger = before;
      throw error;
    });
    this.#check = round.check;
    if (isHeld) await this.#post(title, poster.ledger, (ledger) => poster.hold(ledger));
  }

  async #post(title: string, ledger: AlertLedger, record: (ledger: AlertLedger) => unknown) {
    const { target, clock } = this.#deps;
    const news = newsIn(ledger);
    if (news.length === 0 || this.#ending.signal.aborted) return;
    const alert = alertOf(title, news, ledger.alerts);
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
