/**
 * Compares the clocks of processes. One process writes `signal/{worker}/~clock`, and the worker
 * writes its time there. The asking process removes the key; if it has died, the worker does.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { del, keyCreatedAt, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { idOfSignalKey, signalKey, workerKey } from "../keys/keyspace.ts";
import type { LiveWorker } from "../read/live-workers.ts";
import { encodeRecord } from "../records/records.ts";

const QUESTION = "~clock";
/** Longest wait for answers; live workers answer within milliseconds. */
const ANSWER_MS_MAX = 2_000;
const POLL_MS = 50;

/** Whether a signal is a question for the time, or its answer. */
export function isTimeQuestion(key: string): boolean {
  return idOfSignalKey(key) === QUESTION;
}

/** The part by which a worker answers with its time; `undefined` once it has. */
export function timeAnswer({ key, value, modRevision }: Entry, now: number): Part | undefined {
  if (timeIn(value) !== undefined) return undefined;
  const answer = put(key, encodeRecord({ kind: "clock", at: now }));
  return { guards: [keyUnchanged(key, modRevision)], writes: [answer] };
}

/** How many milliseconds this clock is ahead of the clock of each worker that answers. */
export async function askAhead(
  store: Store,
  { clock }: Runtime,
  workers: readonly LiveWorker[],
): Promise<readonly number[]> {
  const keys = workers.map(({ id }) => signalKey(id, QUESTION));
  const question = encodeRecord({ kind: "clock" });
  const questions = workers.map(({ id, revision }, index) => ({
    guards: [keyCreatedAt(workerKey(id), revision)],
    writes: [put(keys[index] as string, question)],
  }));
  if (questions.length > 0) await store.commit(questions);
  const ahead = new Map<string, number>();
  const end = clock.monotonic() + ANSWER_MS_MAX;
  while (ahead.size < keys.length && clock.monotonic() < end) {
    await clock.sleep(POLL_MS);
    for (const key of keys.filter((each) => !ahead.has(each))) {
      const entry = await store.get(key);
      const at = entry && timeIn(entry.value);
      if (at !== undefined) ahead.set(key, clock.now() - at);
    }
  }
  if (questions.length > 0) await store.commit([{ guards: [], writes: keys.map(del) }]);
  return [...ahead.values()];
}

function timeIn(value: Uint8Array): number | undefined {
  const { at } = fieldsIn(value);
  return typeof at === "number" ? at : undefined;
}
