/**
 * An *ask* is a signal whose sender waits for the workflow's answer (rule 14 in
 * `worker/steps/engine/README.md`). A workflow that starts over forgets its steps, and so will
 * never answer the asks that its waits have received. This file *refuses* those asks: it stores an
 * error as their answer, so that the senders stop waiting.
 *
 * Normally the worker that starts the workflow over does that. Otherwise a sender that asks again
 * does, or at the latest the attempt that deletes the wait's record.
 *
 * An ask is identified by a digest, which is part of the key under which its answer is stored.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Clock } from "../../base/time/clock.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../attempts/attempt.ts";
import { signalIdKey } from "../keys/step-keys.ts";
import { readOr, type StoredTask } from "../read/task-reader.ts";
import { decodeSent, type SentRecord } from "../records/signal-records.ts";
import { WITH_STEPS } from "../records/task-format.ts";
import { attachedKey, extractForgotten } from "./forgotten-steps.ts";
import { readAllSteps, type StoredStep } from "./step-record.ts";

const STARTED_OVER = { name: "Error", message: "The workflow started over without answering." };

/** The digests of the asks that these records have received and not answered. */
export function openAsksIn(records: ReadonlyMap<string, StoredStep>): string[] {
  return [...records].flatMap(([key, { record }]) =>
    record.ask === undefined || records.has(attachedKey(key, "answer")) ? [] : record.ask,
  );
}

/** Answers these asks with an error, unless they have an answer. Safe to repeat. */
export async function refuseAsks(
  { store, runtime }: { readonly store: Store; readonly runtime: Pick<Runtime, "clock"> },
  { id }: Pick<Attempt, "id">,
  asks: readonly string[],
): Promise<void> {
  await mapConcurrent(asks, async (ask) => {
    const key = signalIdKey(id, ask);
    const sent = await store.get(key);
    if (!sent || readOr(sent, decodeSent)?.answer) return;
    const refusal: SentRecord = { at: runtime.clock.now(), answer: { error: STARTED_OVER } };
    const writes = [put(key, WITH_STEPS.encode(refusal))];
    await store.commit([{ guards: [keyUnchanged(key, sent.modRevision)], writes }]);
  });
}

/**
 * Refuses the unanswered asks of all forgotten waits of a task. A sender calls this, because the
 * task's next attempt may be a long time away.
 */
export async function refuseForgottenAsks(
  store: Store,
  clock: Clock,
  task: StoredTask,
): Promise<void> {
  const { id, spec } = task;
  // A task that has never forgotten a step has no `round`.
  if (!spec.round) return;
  const { records } = await readAllSteps(store, id);
  const asks = openAsksIn(new Map(extractForgotten(spec, records)));
  await refuseAsks({ store, runtime: { clock } }, task, asks);
}
