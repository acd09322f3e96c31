/**
 * The task feed's operations on a single task: follow its state, read a stream, cancel it, or
 * answer an approval. The task feed is the HTTP endpoint through which the browsers of an
 * application's users follow their tasks. Every operation checks that the token's content, its
 * *grant*, covers the task, and otherwise reports the task as not found.
 *
 * A task enqueued inside a user's PostgreSQL transaction may exist only as a *request* at first,
 * which a process has yet to carry out. If the request joins an existing task, as with `unique`,
 * `locateTask` can return another id than it was given. Its last argument says how long to wait for
 * the request.
 *
 * In a query, `poll` asks for the current state only. `seen` means that the browser has seen the
 * task before: if the task has been removed since, its end is read from the store's history.
 */

import type { App } from "../../app/app.ts";
import { uncommittedTask, untilTransactionEnds } from "../../backend/deposited.ts";
import { endOfRemoved, type PastEnd } from "../../backend/task-history.ts";
import { systemClock } from "../../base/time/clock.ts";
import { shown } from "../../base/values/options.ts";
import { budgetFit, withFits } from "../../broker/limits/over-budget.ts";
import type { CancelledTask, FollowedTask } from "../../client/feed-answers.ts";
import type { StreamFrame } from "../../client/followed-stream.ts";
import { REQUEST_PREFIX } from "../../store/inbox.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotFoundError } from "../../task/failure.ts";
import { requireId } from "../../task/keys/names.ts";
import { type Located, locateTask } from "../../task/read/locate-task.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { hasTagsAndChosenId } from "../../task/tags.ts";
import type { LiveSource } from "../live.ts";
import { streamFrames } from "../stream-frames.ts";
import { answerApproval } from "./approval.ts";
import { followedTask, REQUESTED } from "./customer-view.ts";
import { covers, type Grant } from "./grant.ts";
import { warnOfTagMissing } from "./needed-tag.ts";
import { FeedRefusal, feedRefusalOf, readPageBody, streamRefusalOf } from "./refusal.ts";

/** A request of a browser, with the content of its token. */
export type FeedRequest = { app: App; grant: Grant; query: URLSearchParams };

/**
 * Returns the source of a task's states, which ends with the task. While a request from a user's
 * transaction has yet to create or restart the task, the task is shown as queued.
 *
 * @throws TaskNotFoundError unless the grant covers the task; so does the source.
 */
export async function openTaskStates(request: FeedRequest): Promise<LiveSource<FollowedTask>> {
  const { grant, query } = request;
  const id = requestedId(request);
  const open = () => openStoredStates(request, id);
  if (!query.has("seen")) return open();
  return async function* (signal) {
    try {
      yield* (await open())(signal);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError)) throw error;
      yield followedTask((await readEndOfRemoved(request, id)).task, grant);
    }
  };
}

/** Like `openTaskStates`, but throws if the task has been removed. */
async function openStoredStates(request: FeedRequest, id: string) {
  const { app, grant, query } = request;
  const isPoll = query.has("poll");
  const read = async (store: Store, found: string) =>
    (await uncommittedTask(store, found)) ?? readTask(store, found);
  const hasUncommittedRequest = app.store.inbox?.pending(REQUEST_PREFIX + id) !== undefined;
  const first = await locateTask(app.services, id, read, isPoll ? "never" : "briefly");
  const awaitsRequest = first.isRequested || hasUncommittedRequest;
  // A task that is yet to be created is checked once it exists.
  if (first.value || !awaitsRequest) requireCovered(request, id, first);
  return async function* (signal: AbortSignal) {
    let found = first;
    if (awaitsRequest) {
      // An ended task with this id is about to be restarted. Without any task, a token for a tag
      // proves no access yet, and gets nothing.
      const existing = first.value && followedTask(first.value, grant);
      if (existing && !existing.ended) yield existing;
      else if (existing || grant.id === id) yield REQUESTED;
      if (isPoll) return;
      try {
        await untilTransactionEnds(app.checkedStore, id, signal, true);
        found = await locateTask(app.services, id, read, signal);
      } catch (error) {
        if (signal.aborted) return;
        throw error;
      }
    }
    const narrowedGrant = requireCovered(request, id, found);
    const { store } = app.services;
    // Each state comes with whether the task's cost fits its budget.
    const states =
      isPoll && found.value
        ? [[found.value, await budgetFit(store, found.value)] as const]
        : withFits(store, app.services.records(found.id, signal));
    for await (const [task, fit] of states) {
      if (!covers(narrowedGrant, viewOf(task))) throw new TaskNotFoundError(id);
      yield followedTask(task, grant, fit);
    }
  };
}

/** The source of the stream that a query names. It throws unless the grant covers it. */
export function coveredStream(request: FeedRequest): LiveSource<StreamFrame> {
  const { app, grant, query } = request;
  const name = query.get("stream") ?? "";
  if (!grant.streams?.includes(name)) {
    throw new FeedRefusal(
      403,
      `The token does not open this stream. It needs { streams: [${shown(name)}] }.`,
    );
  }
  const [id, follow] = [requestedId(request), !query.has("poll")];
  const checkTask = (found: Located<StoredTask | undefined>) => requireCovered(request, id, found);
  let after = query.get("after");
  async function* stored(signal: AbortSignal) {
    try {
      const frames = streamFrames(app, { id, name, after, follow, checkTask });
      for await (const frame of frames(signal)) {
        if ("cursor" in frame) after = frame.cursor;
        yield frame;
      }
    } catch (error) {
      const refusal = streamRefusalOf(error);
      // Check access first, or the error for a bad cursor would reveal somebody else's task.
      if (feedRefusalOf(refusal)) checkTask(await locateTask(app.services, id, readTask, "never"));
      throw refusal;
    }
  }
  return async function* (signal) {
    try {
      yield* stored(signal);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError && query.has("seen"))) throw error;
      const { task, store: past } = await readEndOfRemoved(request, id);
      const ofRemoved = { id: task.id, name, after, follow, past, checkTask() {} };
      try {
        yield* streamFrames(app, ofRemoved)(signal);
      } catch (failure) {
        throw streamRefusalOf(failure);
      }
    }
  };
}

/** @throws TaskNotFoundError unless a task that the grant covers has ended and was removed. */
async function readEndOfRemoved(request: FeedRequest, id: string): Promise<PastEnd> {
  const { app } = request;
  const found = await resolveId(app, id);
  const end = await endOfRemoved(app.services.store, systemClock, found.id);
  if (!end || !narrowGrant(request, found, end.task)) throw new TaskNotFoundError(id);
  return end;
}

/** Cancels a task. The grant is checked in the same atomic step, in case the id is reused. */
export async function cancelCovered(request: FeedRequest): Promise<CancelledTask> {
  const { app, grant } = request;
  if (!grant.cancel) {
    throw new FeedRefusal(403, "The token does not permit cancelling. It needs { cancel: true }.");
  }
  const id = requestedId(request);
  let found = await resolveId(app, id);
  const isCovered = (task: StoredTask) => narrowGrant(request, found, task) !== undefined;
  const cancel = () => app.services.editor.cancel(found.id, { by: "task feed" }, isCovered);
  const { outcome } = await cancel().catch(async (error: unknown) => {
    if (!(error instanceof TaskNotFoundError)) throw error;
    // Cancelling first carries out a pending request, which may have joined another task.
    found = await resolveId(app, id);
    if (found.id === id) throw error;
    return cancel();
  });
  return { outcome };
}

/** Answers an approval of a task that the grant covers. */
export async function approveCovered(request: FeedRequest, post: Request): Promise<"accepted"> {
  const { app, grant } = request;
  if (!grant.approve) {
    throw new FeedRefusal(403, "The token does not permit approving. It needs { approve: true }.");
  }
  const id = requestedId(request);
  const found = await locateTask(app.services, id, readTask, "never");
  requireCovered(request, id, found);
  const outcome = await answerApproval(app, found.id, Object(await readPageBody(post)));
  if (outcome === "accepted") return outcome;
  if (outcome === "unknown") throw new FeedRefusal(404, "The task has no such approval.");
  throw new FeedRefusal(409, "This approval has another answer, or is no longer open.");
}

/** Maps an id to the task that its request has joined, if any. It does not read that task. */
function resolveId(app: App, id: string): Promise<Located<unknown>> {
  return locateTask(app.services, id, async () => undefined, "never");
}

/** The id in the request, or else the token's. A token for one task accepts no other id. */
function requestedId({ grant, query }: FeedRequest): string {
  const id = query.get("id") ?? grant.id;
  if (id === undefined) {
    throw new FeedRefusal(400, "The token is for a tag, so pass the task's id, as in { id }.");
  }
  if (requireId(id) !== (grant.id ?? id)) throw new TaskNotFoundError(id);
  return id;
}

function requireCovered(
  request: FeedRequest,
  id: string,
  found: Located<StoredTask | undefined>,
): Grant {
  const narrowedGrant = found.value && narrowGrant(request, found, found.value);
  if (!narrowedGrant) throw new TaskNotFoundError(id);
  return narrowedGrant;
}

/**
 * Narrows a grant to the task that was `found`; `undefined` if it does not cover it. Ids can be
 * reused: a token for `order-7` that was signed at noon must not open an `order-7` that was
 * enqueued later.
 */
function narrowGrant(
  { app, grant }: FeedRequest,
  found: Located<unknown>,
  task: StoredTask,
): Grant | undefined {
  const { id: grantedId, having: requiredTag } = grant;
  const { spec } = task;
  if (task.id !== found.id) return undefined;
  if (grantedId === undefined) return covers(grant, viewOf(task)) ? grant : undefined;
  if (requiredTag !== undefined && !spec.tags?.includes(requiredTag)) return undefined;
  // Only a task with a generated id has no `sequence`. Such an id is never reused.
  const enqueuedAt = spec.sequence === undefined ? 0 : (spec.requestedAt ?? spec.createdAt);
  // If the granted id has joined this task, the time of that enqueue counts.
  const idMeansTaskSince = task.id === grantedId ? enqueuedAt : found.requestedAt;
  const signedAt = grant.at ?? Number.POSITIVE_INFINITY;
  if (idMeansTaskSince === undefined || idMeansTaskSince > signedAt) return undefined;
  // A call with `tx` or from SQL returns before it learns that its id is another tenant's.
  if (requiredTag === undefined && hasTagsAndChosenId(spec)) {
    warnOfTagMissing(app, task);
    return undefined;
  }
  return { ...grant, id: task.id, at: spec.createdAt };
}
