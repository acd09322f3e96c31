/**
 * Tells the operator when this process finds that its store may have lost writes, as after a
 * restore from a backup or a failover. The store's connection detects that, and reports it through
 * `store.epochs`.
 *
 * - If the loss is proven, this stores the record behind the finding (`loss-record.ts`), and
 *   publishes `etask:store:lost-writes`.
 * - If it could be neither proven nor ruled out, this publishes `etask:store:unproven`.
 * - In both cases it asks the Beat to search all tasks for damage.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import { outside } from "../../base/events/outside.ts";
import { processWide } from "../../base/process/process-wide.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Epochs, Loss } from "../../store/epochs.ts";
import { put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { SCAN_KEY } from "../keys/keyspace.ts";
import { type LossRecord, lastHeartbeatAt, recordLoss } from "./loss-record.ts";

/** How long closing waits for a report that is under way. */
const CLOSE_MS_MAX = 2_000;

/** Apps and agents may share a connection. The first to hear of a loss reports it. */
const REPORTED = processWide("reported losses", () => new WeakSet<Loss>());

/** For each connection, one function per app or agent that says whether it is running handlers. */
const HANDLER_CHECKS = processWide(
  "users of epochs",
  () => new WeakMap<Epochs, Set<() => boolean>>(),
);

/**
 * Starts to report losses. Returns a function that stops that, and waits briefly for reports that
 * are under way. Await it before closing the store.
 */
export function reportLosses(
  store: Store,
  runtime: Runtime,
  hasHandlers: () => boolean,
): () => Promise<void> | undefined {
  const { epochs } = store;
  if (!epochs) return () => undefined;
  const handlerChecks = HANDLER_CHECKS.get(epochs) ?? new Set();
  HANDLER_CHECKS.set(epochs, handlerChecks.add(hasHandlers));
  const stopping = new AbortController();
  let reports: Promise<unknown> | undefined;
  const unsubscribe = epochs.onLoss((loss) => {
    if (REPORTED.has(loss)) return;
    REPORTED.add(loss);
    const isProven = loss.verdict === "lost";
    if (!isProven) {
      publish("etask:store:unproven", { hasHandlers: [...handlerChecks].some((runs) => runs()) });
    }
    // `outside` keeps this work out of the async context of the call that happened to notice.
    reports = Promise.all([
      reports,
      isProven && outside(() => report(store, runtime, loss, stopping.signal)),
      outside(() => requestScan(store, runtime, stopping.signal)),
    ]);
  });
  return () => {
    unsubscribe();
    handlerChecks.delete(hasHandlers);
    stopping.abort();
    return reports && within(reports, { ms: CLOSE_MS_MAX, clock: runtime.clock }).then(() => {});
  };
}

/**
 * Records a proven loss, and publishes it. The lost period begins at the Beat's last heartbeat that
 * has survived. But this process may notice the loss late, when a Beat has written new heartbeats.
 * So a heartbeat counts only if it is no newer than `lastAnswerAt`, the store's last response to
 * this process before the loss.
 */
async function report(
  store: Store,
  runtime: Runtime,
  { lastAnswerAt }: Loss,
  signal: AbortSignal,
): Promise<void> {
  let loss: LossRecord = { at: runtime.clock.now(), resumedAfter: lastAnswerAt };
  try {
    const from = await untilAnswered(() => lastHeartbeatAt(store), runtime, signal);
    if (from !== undefined && from <= lastAnswerAt) loss = { ...loss, from };
    loss = await untilAnswered(() => recordLoss(store, loss, lastAnswerAt), runtime, signal);
    publish("etask:store:lost-writes", spanOf(loss));
  } catch (error) {
    // Publish the loss even without a record. For example, an agent may not be allowed these keys.
    publish("etask:store:lost-writes", { ...spanOf(loss), error });
  }
}

/**
 * Asks the Beat to search all tasks for damage (`beat/damage-scan.ts`). If this process may not
 * write the key, it leaves that to the other processes.
 */
async function requestScan(store: Store, runtime: Runtime, signal: AbortSignal): Promise<void> {
  const request = () => store.commit([{ guards: [], writes: [put(SCAN_KEY, new Uint8Array())] }]);
  await untilAnswered(request, runtime, signal).catch(() => {});
}

function spanOf({ from, at }: LossRecord): { from?: number; at: number } {
  return from ? { from, at } : { at };
}
