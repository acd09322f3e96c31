/**
 * Computes the responses of the probe, the HTTP endpoints for monitoring a process: `/livez` and
 * `/readyz` for Kubernetes, `/metrics` for Prometheus, and `/scale` for autoscalers such as KEDA.
 * Responses contain numbers and names, never payloads.
 *
 * Clients may poll as often as they like. Expensive reads of the store are cached by a
 * `SparingReader`, and a response never waits for the store longer than the client would.
 */

import type { App } from "../app/app.ts";
import { SparingReader } from "../base/async/sparing-reader.ts";
import { within } from "../base/async/within.ts";
import { remember } from "../base/collections/remember.ts";
import { isEtaskError, messageOf } from "../base/errors.ts";
import { listen } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { AppMetrics } from "../metrics/app-metrics.ts";
import { CONTENT_TYPE } from "../metrics/text.ts";
import { ADMISSION_KEY } from "../task/keys/keyspace.ts";
import { requireQueue } from "../task/keys/names.ts";
import { answerText, REPLACED, type WebAnswer } from "./http.ts";
import { readScale, type Scale, soonMs } from "./scale.ts";

/** How long a response waits for the store. Kubernetes gives up after 1 s by default. */
const ANSWER_MS_MAX = 800;
/** `/readyz` fails once the store has not answered for this long. */
const SILENT_MS_MAX = 10_000;
const SCALES_MAX = 100;

/** Answers the requests of a probe. */
export class Answers implements Disposable {
  readonly #app: App;
  readonly #clock: Clock;
  readonly #metrics: AppMetrics;
  /** The cached readers of `/scale`, by queue and `soon` parameter. */
  readonly #scales = new Map<string, SparingReader<Scale>>();
  /** Whether a check of the store is under way. */
  #isChecking = false;
  /** When the first check since the store's last answer began. */
  #silentSince: number | undefined;
  #isReadOnly = false;
  /** Whether a deploy has removed etask's files under this process, which then needs a restart. */
  #isReplaced = false;
  readonly #stopListening: () => void;
  /** The end of a promise chain that makes the reads of `/scale` run one at a time. */
  #previous: Promise<unknown> = Promise.resolve();

  /** `replaced` is called when `/livez` begins to fail. */
  constructor(app: App, clock: Clock, replaced?: () => void) {
    this.#stopListening = listen("etask:package:replaced", () => {
      this.#isReplaced = true;
      replaced?.();
    });
    this.#app = app;
    this.#clock = clock;
    this.#metrics = new AppMetrics(app, clock);
  }

  /** Answers a request by the last part of its path. Never rejects. */
  async to(target: string): Promise<WebAnswer> {
    const [path = "", query] = target.split("?", 2);
    switch (path.split("/").at(-1)) {
      case "livez":
        return this.#isReplaced ? REPLACED : answerText(200, "ok");
      case "readyz":
        return this.#ready();
      case "metrics":
        return { status: 200, type: CONTENT_TYPE, body: await this.#metrics.text() };
      case "scale":
        return this.#scale(new URLSearchParams(query));
      default:
        return answerText(404, "Not found. Use /livez, /readyz, /metrics or /scale?queue=NAME.");
    }
  }

  /** Stops counting. */
  [Symbol.dispose](): void {
    this.#stopListening();
    this.#metrics[Symbol.dispose]();
  }

  async #ready(): Promise<WebAnswer> {
    if (this.#isReplaced) return REPLACED;
    const { ownWorkers } = this.#app;
    if (ownWorkers.some(({ stopping }) => stopping))
      return answerText(503, "The worker is stopping.");
    await within(this.#checkStore(), { ms: ANSWER_MS_MAX, clock: this.#clock });
    if (this.#isReadOnly) return answerText(503, "The database is read-only.");
    if (ownWorkers.some(({ id }) => id === undefined)) {
      return answerText(503, "The worker has not started.");
    }
    const silentMs = this.#clock.monotonic() - (this.#silentSince ?? this.#clock.monotonic());
    if (silentMs < SILENT_MS_MAX) return answerText(200, "ok");
    return answerText(503, `The store has not responded for ${Math.round(silentMs / 1_000)} s.`);
  }

  /** Concurrent requests share a single check of the store. */
  async #checkStore(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.#silentSince ??= this.#clock.monotonic();
    try {
      const store = this.#app.checkedStore;
      this.#isReadOnly = (await store.upkeep?.isReadOnly?.().catch(() => false)) ?? false;
      // The value does not matter. The read only shows that the store answers.
      if (!this.#isReadOnly) await store.get(ADMISSION_KEY);
      this.#silentSince = undefined;
    } catch {
      // The store is still silent.
    } finally {
      this.#isChecking = false;
    }
  }

  /** Answers `/scale?queue=NAME`. With `&soon=DURATION`, tasks due within that time count too. */
  async #scale(params: URLSearchParams): Promise<WebAnswer> {
    try {
      const queue = requireQueue(params.get("queue") ?? undefined);
      const soon = soonMs(params.get("soon"));
      const scale = await this.#reader(queue, soon).read(ANSWER_MS_MAX);
      if (scale) {
        return { status: 200, type: "application/json", body: `${JSON.stringify(scale)}\n` };
      }
      return answerText(503, "The store has not responded yet.");
    } catch (error) {
      const isBadRequest = isEtaskError(error) && error.code === "INVALID_OPTIONS";
      return answerText(isBadRequest ? 400 : 503, messageOf(error));
    }
  }

  #reader(queue: string, soon: number | undefined): SparingReader<Scale> {
    const key = `${queue} ${soon}`;
    const read = () => {
      const own = this.#previous.then(() => readScale(this.#app, queue, this.#clock.now(), soon));
      this.#previous = own.catch(() => {});
      return own;
    };
    const reader = this.#scales.get(key) ?? new SparingReader(read, this.#clock);
    remember(this.#scales, key, reader, SCALES_MAX);
    return reader;
  }
}
