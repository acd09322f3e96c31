/**
 * Tells the operator when this process finds that its store has lost writes: by an event, and if
 * the loss is proven, by the record behind the finding (`loss-record.ts`).
 *
 * The span of the loss begins at the last heartbeat that has survived. But a process may notice the
 * loss late, when another Beat has led since. So a heartbeat counts only if it is no newer than the
 * last answer that this process had before the loss.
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

/** For each app or agent on a connection: a test of whether it runs handlers now. */
const USERS = processWide("users of epochs", () => new WeakMap<Epochs, Set<() => boolean>>());

/** Reports each loss of writes until the result is called. Await that before closing the store. */
export function reportLosses(
  store: Store,
  runtime: Runtime,
  hasHandlers: () => boolean,
): () => Promise<void> | undefined {
  const { epochs } = store;
  if (!epochs) return () => undefined;
  const users = USERS.get(epochs) ?? new Set();
  USERS.set(epochs, users.add(hasHandlers));
  const ending = new AbortController();
  let reports: Promise<unknown> | undefined;
  const unsubscribe = epochs.onLoss((loss) => {
    if (REPORTED.has(loss)) return;
    REPORTED.add(loss);
    const isProven = loss.verdict === "lost";
    if (!isProven) {
      publish("etask:store:unproven", { hasHandlers: [...users].some((runs) => runs()) });
    }
    reports = Promise.all([
      reports,
      isProven && outside(() => report(store, runtime, loss, ending.signal)),
      outside(() => requestScan(store, runtime, ending.signal)),
    ]);
  });
  return () => {
    unsubscribe();
    users.delete(hasHandlers);
    ending.abort();
    return reports && within(reports, { ms: CLOSE_MS_MAX, clock: runtime.clock }).then(() => {});
  };
}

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
    // For example, the role of an agent may not use these keys.
    publish("etask:store:lost-writes", { ...spanOf(loss), error });
  }
}

/** See `beat/damage-scan.ts`. If this process may not write the key, it is left to the others. */
async function requestScan(store: Store, runtime: Runtime, signal: AbortSignal): Promise<void> {
  const request = () => store.commit([{ guards: [], writes: [put(SCAN_KEY, new Uint8Array())] }]);
  await untilAnswered(request, runtime, signal).catch(() => {});
}

function spanOf({ from, at }: LossRecord): { from?: number; at: number } {
  return from ? { from, at } : { at };
}
