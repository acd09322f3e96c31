/**
 * The task feed's operations on a single task: follow its state, read a stream, cancel it, or
 * answer an approval. The task feed is the HTTP endpoint through which the browsers of an
 * application's users follow their tasks.
 *
 * A grant is the content of a signed token: which tasks its holder may access, and how. Every
 * operation checks that the grant "covers" the task, and otherwise reports the task as not found.
 *
 * A task enqueued inside a user's PostgreSQL transaction may exist only as a "request" at first,
 * which a process has yet to carry out. The request may also join an existing task, so `locateTask`
 * can return another id than it was given. Its last argument says how long to wait for the request.
 *
 * In a query, `poll` asks for the current state only. `seen` means that the browser has seen the
 * task before: if the task has been removed since, its end is read from the store's history.
 */

import type { App } from "../../app/app.ts";
import { undecidedTask, untilDecided } from "../../backend/deposited.ts";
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
import type { LiveSource } from "../live.ts";
import { streamFrames } from "../stream-frames.ts";
import { answerApproval } from "./approval.ts";
import { followedTask, REQUESTED } from "./customer-view.ts";
import { covers, type Grant } from "./grant.ts";
import { FeedRefusal, feedRefusalOf, readPageBody, streamRefusalOf } from "./refusal.ts";

/**
 * Returns the source of a task's states, which ends with the task. While a request from a user's
 * transaction has yet to create or restart the task, the task is shown as queued.
 *
 * @throws TaskNotFoundError unless the grant covers the task; so does the source.
 */
export async function openTaskStates(
  app: App,
  grant: Grant,
  query: URLSearchParams,
): Promise<LiveSource<FollowedTask>> {
  const id = requestedId(grant, query.get("id"));
  const open = () => openStoredStates(app, grant, id, query.has("poll"));
  if (!query.has("seen")) return open();
  return async function* (signal) {
    try {
      yield* (await open())(signal);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError)) throw error;
      yield followedTask((await readEndOfRemoved(app, grant, id)).task, grant);
    }
  };
}

/** Like `openTaskStates`, but throws if the task has been removed. */
async function openStoredStates(
  app: App,
  grant: Grant,
  id: string,
  isPoll: boolean,
): Promise<LiveSource<FollowedTask>> {
  const read = async (store: Store, found: string) =>
    (await undecidedTask(store, found)) ?? readTask(store, found);
  const isUndecided = app.store.inbox?.pending(REQUEST_PREFIX + id) !== undefined;
  const first = await locateTask(app.services, id, read, isPoll ? "never" : "briefly");
  const awaitsRequest = first.isRequested || isUndecided;
  if (first.value || !awaitsRequest) requireCovered(grant, id, first);
  return async function* (signal) {
    let found = first;
    if (awaitsRequest) {
      const before = first.value && followedTask(first.value, grant);
      if (before || grant.id === id) yield before && !before.ended ? before : REQUESTED;
      if (isPoll) return;
      try {
        await untilDecided(app.checkedStore, id, signal, true);
        found = await locateTask(app.services, id, read, signal);
      } catch (error) {
        if (signal.aborted) return;
        throw error;
      }
    }
    const narrowedGrant = requireCovered(grant, id, found);
    const { store } = app.services;
    const tasks =
      isPoll && found.value
        ? [[found.value, await budgetFit(store, found.value)] as const]
        : withFits(store, app.services.records(found.id, signal));
    for await (const [task, fit] of tasks) {
      if (!covers(narrowedGrant, viewOf(task))) throw new TaskNotFoundError(id);
      yield followedTask(task, grant, fit);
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
  const [id, follow] = [requestedId(grant, query.get("id")), !query.has("poll")];
  const admit = (found: Located<StoredTask | undefined>) => requireCovered(grant, id, found);
  let after = query.get("after");
  async function* stored(signal: AbortSignal) {
    try {
      for await (const frame of streamFrames(app, { id, name, after, follow, admit })(signal)) {
        if ("cursor" in frame) after = frame.cursor;
        yield frame;
      }
    } catch (error) {
      const refusal = streamRefusalOf(error);
      // Check access first, or the error for a bad cursor would reveal somebody else's task.
      if (feedRefusalOf(refusal)) admit(await locateTask(app.services, id, readTask, "never"));
      throw refusal;
    }
  }
  return async function* (signal) {
    try {
      yield* stored(signal);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError && query.has("seen"))) throw error;
      const { task, store: past } = await readEndOfRemoved(app, grant, id);
      try {
        yield* streamFrames(app, { id: task.id, name, after, follow, past, admit() {} })(signal);
      } catch (failure) {
        throw streamRefusalOf(failure);
      }
    }
  };
}

/** @throws TaskNotFoundError unless a task that the grant covers has ended and was removed. */
async function readEndOfRemoved(app: App, grant: Grant, id: string): Promise<PastEnd> {
  const found = await locateTask(app.services, id, async () => undefined, "never");
  const end = await endOfRemoved(app.services.store, systemClock, found.id);
  if (!end || !grantFor(grant, { ...found, value: end.task })) throw new TaskNotFoundError(id);
  return end;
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
  const id = requestedId(grant, given);
  let found = await locateTask(app.services, id, async () => undefined, "never");
  const cancel = () =>
    app.services.editor.cancel(found.id, { by: "task feed" }, (value) => {
      return grantFor(grant, { ...found, value }) !== undefined;
    });
  const { outcome } = await cancel().catch(async (error: unknown) => {
    if (!(error instanceof TaskNotFoundError)) throw error;
    // Cancelling first carries out a pending request, which may have joined another task.
    found = await locateTask(app.services, id, async () => undefined, "never");
    if (found.id === id) throw error;
    return cancel();
  });
  return { outcome };
}

/** Answers an approval of a task that the grant covers. */
export async function approveCovered(
  app: App,
  grant: Grant,
  given: string | null,
  request: Request,
): Promise<{ readonly outcome: "accepted" }> {
  if (!grant.approve) {
    throw new FeedRefusal(403, "The token does not permit approving. It needs { approve: true }.");
  }
  const id = requestedId(grant, given);
  const found = await locateTask(app.services, id, readTask, "never");
  requireCovered(grant, id, found);
  const outcome = await answerApproval(app, found.id, Object(await readPageBody(request)));
  if (outcome === "accepted") return { outcome };
  if (outcome === "unknown") throw new FeedRefusal(404, "The task has no such approval.");
  throw new FeedRefusal(409, "This approval has another answer, or is no longer open.");
}

/** The id in the request, or else the token's. A token for one task accepts no other id. */
function requestedId(grant: Grant, given: string | null): string {
  const id = given ?? grant.id;
  if (id === undefined) {
    throw new FeedRefusal(400, "The token is for a tag, so pass the task's id, as in { id }.");
  }
  if (requireId(id) !== (grant.id ?? id)) throw new TaskNotFoundError(id);
  return id;
}

function requireCovered(grant: Grant, id: string, found: Located<StoredTask | undefined>): Grant {
  const narrowedGrant = found.value && grantFor(grant, { ...found, value: found.value });
  if (!narrowedGrant) throw new TaskNotFoundError(id);
  return narrowedGrant;
}

/**
 * Narrows a grant to this task; `undefined` if it does not cover it. Ids can be reused, so the task
 * must not be newer than the grant. Generated ids are never reused, so their time is not compared.
 */
function grantFor(
  grant: Grant,
  { id, value: task, requestedAt }: Located<StoredTask>,
): Grant | undefined {
  const { spec } = task;
  if (task.id !== id) return undefined;
  if (grant.id === undefined) return covers(grant, viewOf(task)) ? grant : undefined;
  if (grant.having !== undefined && !spec.tags?.includes(grant.having)) return undefined;
  const own = spec.sequence === undefined ? 0 : spec.requestedAt;
  const since = id === grant.id ? (own ?? spec.createdAt) : requestedAt;
  if (since === undefined || since > (grant.at ?? since)) return undefined;
  return { ...grant, id, at: spec.createdAt };
}
