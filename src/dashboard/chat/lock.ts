/**
 * A lock per chat, shared by all instances of the server. It is held while the application's
 * `start` callback stores a message and enqueues the task that answers it. Without the lock, one
 * `start` could delete a message for which another is about to enqueue a task.
 *
 * Each request writes its own key with a lease (a session), and holds the lock once all earlier
 * keys are gone. So requests run in order of arrival, and the key of a dead process expires. The
 * lock cannot block writes to the application's own database: a `start` that has begun may still be
 * running after its lock has expired.
 */

import type { App } from "../../app/app.ts";
import { systemRandom } from "../../base/values/random.ts";
import { untilGone } from "../../coordination/follower.ts";
import { openSession, type Session } from "../../coordination/session.ts";
import { chatLockKey, chatLockRange } from "../../task/keys/chat-keys.ts";
import { FeedRefusal } from "../feed/refusal.ts";

const TTL_MS = 10_000;
/** Longer than the lease, so that one request outlasts a dead holder. */
const WAIT_MS_MAX = 15_000;
/** A `start` that hangs must not block its chat for ever. */
const HOLD_MS_MAX = 60_000;
const CHECK_MS = 2_000;
const REQUESTS_MAX = 100;
const EMPTY = new Uint8Array();
const BUSY = "The chat is busy with another message. Try again later.";

/**
 * Runs `work` under the lock of the chat with this tag. `confirmLock` asks the store whether the
 * lock is still held. Both throw a `FeedRefusal` if they do not have the lock.
 */
export async function withChatLock<Result>(
  app: App,
  tag: string,
  work: (confirmLock: () => Promise<void>) => Promise<Result>,
): Promise<Result> {
  const { store, clock } = app.services;
  const key = chatLockKey(tag, systemRandom.hex(8));
  const options = { key, value: EMPTY, ttlMs: TTL_MS, here: true };
  const session = await openSession(store, { clock, random: systemRandom }, options);
  const cancelTimer = clock.after(HOLD_MS_MAX, () => void session.close());
  try {
    await untilFirst(app, tag, session);
    return await work(async () => {
      if (!(await session.put(EMPTY))) throw new FeedRefusal(503, BUSY);
    });
  } finally {
    cancelTimer();
    await session.close();
  }
}

/** Waits until all lock keys that were created before this session's key are gone. */
async function untilFirst(app: App, tag: string, session: Session): Promise<void> {
  const { store, clock } = app.services;
  const read = { revision: session.createRevision, limit: REQUESTS_MAX };
  const { entries, more } = await store.range(chatLockRange(tag), read);
  if (more) throw new FeedRefusal(503, BUSY);
  // Keys written in one batch share a revision. Their alphabetical order then decides.
  const earlier = entries.filter(
    ({ key, createRevision }) => createRevision < session.createRevision || key < session.key,
  );
  const timeout = new AbortController();
  const cancelTimer = clock.after(WAIT_MS_MAX, () => timeout.abort());
  try {
    for (const { key } of earlier) {
      await untilGone(store, { key, checkMs: CHECK_MS }, timeout.signal);
    }
  } finally {
    cancelTimer();
  }
  if (timeout.signal.aborted) throw new FeedRefusal(503, BUSY);
}
