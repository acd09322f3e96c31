/**
 * Defines a view: one read-only route of the dashboard's API, such as `GET api/queues`. A view gets
 * `ViewDeps`, and returns an object that is sent as JSON. With `?at=`, it reads the store as it was
 * at that time or revision. Browsers that receive live updates of a view are its followers.
 */

import type { App } from "../../app/app.ts";
import type { Arrived } from "../../base/async/arrived.ts";
import type { Clock } from "../../base/time/clock.ts";
import { momentMs } from "../../base/time/moment.ts";
import type { Right, ShownMoment } from "../../client/contract.ts";
import type { AtOption, PastMoment, Revision, TaskView } from "../../index.ts";
import type { PlainStore } from "../../store/views.ts";
import { storeAsOf } from "../../task/read/as-of.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import type { Redaction } from "../redaction.ts";

/** What a view reads: one moment of the store, for one user. */
export interface ViewDeps extends Redaction {
  readonly app: App;
  readonly clock: Clock;
  /** The present store, or its state at `revision`. */
  readonly store: PlainStore;
  readonly revision: Revision;
  /** The `at` option for calls of the app; empty for the present. */
  readonly past: AtOption;
  /** The time that is shown: now, unless the past was asked for. */
  readonly now: number;
  readonly query: URLSearchParams;
  /** Whether the user has the right to see payloads. */
  readonly payloads: boolean;
}

/**
 * Prepares the reads of a view. A past moment is read at one fixed revision. The present is not
 * pinned to a revision, because a busy embedded store would have to undo its latest writes for each
 * read. Reading stops once `signal` aborts.
 */
export async function viewDepsAt(
  app: App,
  clock: Clock,
  query: URLSearchParams,
  signal: AbortSignal,
): Promise<Omit<ViewDeps, keyof Redaction | "payloads">> {
  const given = query.get("at") ?? undefined;
  const isRevision = given !== undefined && /^\d+$/.test(given);
  const at: PastMoment | undefined = isRevision ? Number(given) : given;
  const store = storeAsOf(app.services.store, clock, at, signal);
  const revision = await currentRevision(store);
  const now = given === undefined || isRevision ? clock.now() : momentMs("at", given, clock.now());
  const past = at === undefined ? {} : { at: revision };
  return { app, clock, store, revision, past, now, query };
}

/** Reads a task as this user may see it. */
export async function readShownTask(
  { store, redact }: ViewDeps,
  id: string,
): Promise<TaskView | undefined> {
  const task = await readTask(store, id);
  return task && redact(viewOf(task));
}

/** Gives a value the type that it has as JSON, where a `Date` is text. It converts nothing. */
export function asSent<T>(value: T): Arrived<T> {
  return value as Arrived<T>;
}

/** The moment that a view shows. */
export function momentOf({ revision, now }: Pick<ViewDeps, "revision" | "now">): ShownMoment {
  return { revision, now: new Date(now).toISOString() };
}

/** The `intervalMs` of a task, its steps and its log. */
export const TASK_INTERVAL_MS = 500;

/** A view, and the right that it needs. */
export interface View {
  readonly right: Right;
  /** How often it is read for its followers, unless it is expensive. Default 1,000. */
  readonly intervalMs?: number;
  /** The part of a query that returns only what is new since this answer. */
  readonly after?: (answer: object) => object | undefined;
  readonly read: (deps: ViewDeps) => Promise<object>;
}
