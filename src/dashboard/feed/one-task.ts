/** Follows or cancels one task for the holder of a token. */

import type { App } from "../../app/app.ts";
import { undecidedTask } from "../../backend/deposited.ts";
import { shown } from "../../base/values/options.ts";
import type { CancelledTask, FollowedTask } from "../../client/feed-answers.ts";
import type { StreamFrame } from "../../client/followed-stream.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { requireId } from "../../task/keys/names.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import type { LiveSource } from "../live.ts";
import { streamFrames } from "../stream-frames.ts";
import { followedTask } from "./customer-view.ts";
import { covers, type Grant } from "./grant.ts";
import { FeedRefusal, feedRefusalOf, streamRefusalOf } from "./refusal.ts";

/**
 * Returns the source of a task's states, which ends with the task.
 *
 * @throws TaskNotFoundError unless the grant covers the task; so does the source.
 */
export async function openTaskStates(
  app: App,
  grant: Grant,
  given: string | null,
): Promise<(signal: AbortSignal) => AsyncIterable<FollowedTask>> {
  const id = idOf(grant, given);
  const first = (await undecidedTask(app.store, id)) ?? (await readTask(app.store, id));
  const exact = first && grantFor(grant, first);
  if (!exact) throw new TaskNotFoundError(id);
  return async function* (signal) {
    for await (const task of app.services.records(id, signal)) {
      if (!covers(exact, viewOf(task))) throw new TaskNotFoundError(id);
      yield followedTask(task, grant);
    }
  };
}

/** The source of the stream that a query names. It throws unless the grant covers it. */
export function coveredStream(
  app: App,
  grant: Grant,
  query: URLSearchParams,
): LiveSource<StreamFrame> {
  const name = query.get("stream") ?? "";
  if (!grant.streams?.includes(name)) {
    throw new FeedRefusal(
      403,
      `The token does not open this stream. It needs { streams: [${shown(name)}] }.`,
    );
  }
  const [id, after] = [idOf(grant, query.get("id")), query.get("after")];
  const admit = (task: StoredTask | undefined) => {
    if (!task || !grantFor(grant, task)) throw new TaskNotFoundError(id);
  };
  return async function* (signal) {
    try {
      yield* streamFrames(app, { id, name, after, admit })(signal);
    } catch (error) {
      const refusal = streamRefusalOf(error);
      // Otherwise a wrong cursor would reveal that somebody else's task exists.
      if (feedRefusalOf(refusal)) admit(await readTask(app.store, id));
      throw refusal;
    }
  };
}

/** Cancels a task. The grant is checked against the records that guard the commit. */
export async function cancelCovered(
  app: App,
  grant: Grant,
  given: string | null,
): Promise<CancelledTask> {
  if (!grant.cancel) {
    throw new FeedRefusal(403, "The token does not permit cancelling. It needs { cancel: true }.");
  }
  const { outcome } = await app.services.editor.cancel(
    idOf(grant, given),
    { by: "task feed" },
    (task) => grantFor(grant, task) !== undefined,
  );
  return { outcome };
}

function idOf(grant: Grant, given: string | null): string {
  const id = given ?? grant.id;
  if (id !== undefined) return requireId(id);
  throw new FeedRefusal(400, "The token is for a tag, so pass the task's id, as in { id }.");
}

/**
 * The grant, if it covers the task. A task whose id was generated is the first with that id, so it
 * is covered even if its producer's clock is ahead.
 */
function grantFor(grant: Grant, task: StoredTask): Grant | undefined {
  const { sequence, createdAt } = task.spec;
  const exact = sequence === undefined ? { ...grant, at: createdAt } : grant;
  return covers(exact, viewOf(task)) ? exact : undefined;
}
