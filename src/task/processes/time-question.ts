/**
 * Compares the clocks of processes through the store. A Beat does this when it suspects that its
 * own clock has jumped ahead.
 *
 * The asking process writes a record without a time to `signal/{worker}/~clock`. The worker, which
 * follows its keys under `signal/`, rewrites that record with its current time. The asking process
 * polls for the answer and then deletes the key. If it has died, the worker deletes the key.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { del, keyCreatedAt, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { idOfSignalKey, signalKey, workerKey } from "../keys/keyspace.ts";
import type { LiveWorker } from "../read/live-workers.ts";
import { encodeRecord } from "../records/records.ts";

/** Takes the place of a task's id in the key. */
const QUESTION_ID = "~clock";
/** Longest wait for answers; live workers answer within milliseconds. */
const ANSWER_MS_MAX = 2_000;
const POLL_MS = 50;

/** Whether a key under `signal/` holds a request for a worker's time, or the answer to one. */
export function isTimeQuestion(key: string): boolean {
  return idOfSignalKey(key) === QUESTION_ID;
}

/** The part by which a worker answers with its time; `undefined` if it has already answered. */
export function timeAnswer({ key, value, modRevision }: Entry, now: number): Part | undefined {
  if (timeIn(value) !== undefined) return undefined;
  const answer = put(key, encodeRecord({ kind: "clock", at: now }));
  return { guards: [keyUnchanged(key, modRevision)], writes: [answer] };
}

/**
 * Asks these workers for their time. Returns, for each one that answers, how many milliseconds this
 * process's clock is ahead of that worker's.
 */
export async function askAhead(
  store: Store,
  { clock }: Runtime,
  workers: readonly LiveWorker[],
): Promise<readonly number[]> {
  const keys = workers.map(({ id }) => signalKey(id, QUESTION_ID));
  const question = encodeRecord({ kind: "clock" });
  const questions = workers.map(({ id, revision }, index) => ({
    // The question is written only if the worker is still registered.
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
