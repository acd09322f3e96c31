/**
 * Lets a bulk operation, such as cancelling all tasks with a tag, see the tasks that are still only
 * requested: enqueued in a user's database transaction, but not created yet. The operation first
 * calls {@link carryOutMatching} with its filter.
 *
 * No index leads from a filter to requests, so all waiting requests are read. Only those that match
 * are carried out, so that the backlog or the lost codec key of another tenant does not hold up the
 * caller.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { DEFAULT_QUEUE, isId } from "../../task/keys/names.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import type { TaskFilter } from "../../task/query/filter.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readOutline } from "../../task/read/outline.ts";
import { joinedId } from "../../task/read/requested-task.ts";
import { positionOf } from "../../task/records/position.ts";
import type { RequestOrder } from "./request-order.ts";
import { type RequestRecord, tagsOfRequest, uncheckedRequestIn } from "./request-record.ts";
import { type Subjects, subjectsOfRequest } from "./subjects.ts";

const PAGE = 500;
const NO_VALUE = new Uint8Array();
/** The conditions that are known before a task exists. Every requested task meets `roots`. */
const TESTABLE_CONDITIONS = ["prefix", "name", "queue", "tag", "roots"] as const;

type RequestConditions = Pick<TaskFilter, (typeof TESTABLE_CONDITIONS)[number]>;

/** A matching request that would create a task, but could not be carried out. */
export interface StuckRequest {
  readonly id: string;
  /** Its entry, without the value. */
  readonly entry: Entry;
  /** Set if it is instead a call of the event with this name. */
  readonly event?: string | undefined;
}

interface Match extends StuckRequest {
  /** It is an enqueue or a `signalOrStart`, rather than a signal or a cancel. */
  readonly creates: boolean;
  /** The task id and the keys, as for `unique`, that the request concerns. */
  readonly subjects: Subjects;
}

/** Whether a request alone shows that its task would meet all conditions of the filter. */
export function isDecidedByRequest({ state, ...others }: TaskFilter): boolean {
  // The task would begin in one of these two states.
  const states = [state].flat();
  const coversBoth = states.includes("pending") && states.includes("scheduled");
  if (state !== undefined && !coversBoth) return false;
  return Object.keys(others).every((name) => TESTABLE_CONDITIONS.some((tested) => tested === name));
}

/**
 * Carries out the requests that match a valid filter. Returns the stuck ones that create tasks, and
 * on demand those of events.
 */
export async function carryOutMatching(
  { store, order }: { readonly store: Store; readonly order: RequestOrder },
  filter: RequestConditions,
  signal?: AbortSignal,
  andEvents?: "and events",
): Promise<StuckRequest[]> {
  const stuck: StuckRequest[] = [];
  /** After a whole page is stuck, the others are not tried: each would take 5 s to give up. */
  let hasGivenUp = false;
  for await (const page of matchingPages(store, filter, signal)) {
    const remaining: readonly Match[] = hasGivenUp
      ? page
      : await carryOut(store, order, page, signal);
    hasGivenUp ||= remaining.length >= PAGE;
    stuck.push(...remaining.filter(({ creates, event }) => creates || (andEvents && event)));
  }
  return stuck;
}

/** Carries out a page of requests, and returns those that are still stored afterwards. */
async function carryOut(
  store: Store,
  order: RequestOrder,
  page: readonly Match[],
  signal: AbortSignal | undefined,
): Promise<readonly Match[]> {
  const subjects = {
    ids: page.flatMap(({ subjects }) => subjects.ids),
    claims: page.flatMap(({ subjects }) => subjects.claims),
    changed: page.flatMap(({ subjects }) => subjects.changed),
  };
  let hasStalled = false;
  const beforeGoingAhead = () => {
    hasStalled = true;
  };
  // `order.run` carries out the requests for these subjects before an action, which is empty here.
  // If they make no progress, it calls `beforeGoingAhead` instead of throwing.
  await order.run(store, { subjects, beforeGoingAhead, signal }, async () => {});
  signal?.throwIfAborted();
  if (!hasStalled) return [];
  const isStored = async ({ entry }: Match, store: Store) => Boolean(await store.get(entry.key));
  const waiting = await readBounded(store, page, isStored);
  return page.filter((_, index) => waiting[index]);
}

/** The matching requests that were committed before the call, in order. */
async function* matchingPages(
  store: Store,
  filter: RequestConditions,
  signal: AbortSignal | undefined,
): AsyncGenerator<Match[], void> {
  const requests = store.inbox?.requests;
  if (!requests || !(await requests.isWaiting())) return;
  // Moves the committed rows from the inbox table into the store, where they can be listed.
  await requests.takeIn();
  const begin = await currentRevision(store);
  const found: Match[] = [];
  for await (const { entries } of pagesOf(new PageReader(store), REQUESTS_RANGE)) {
    signal?.throwIfAborted();
    const earlier = entries.filter(({ createRevision }) => createRevision <= begin);
    const read = await readBounded(store, earlier, (entry, store) => matchOf(store, entry, filter));
    found.push(...read.filter((match) => match !== undefined));
    while (found.length >= PAGE) yield found.splice(0, PAGE);
    if (earlier.length < entries.length) break;
  }
  if (found.length > 0) yield found;
}

/**
 * Tests one request against the filter. A signal or a cancel matches if its task does. If that task
 * does not exist yet, the request is skipped here, and follows the task's enqueue. That of an event
 * matches by its tag, or by its type if the filter has no tag.
 */
async function matchOf(
  store: Store,
  entry: Entry,
  filter: RequestConditions,
): Promise<Match | undefined> {
  const request = uncheckedRequestIn(entry.value);
  const { id, op, name, event } = request;
  if (!isId(id)) return undefined;
  const creates = op !== "signal" && op !== "cancel";
  if (event) {
    const isMatch = filter.tag === undefined ? allows(filter.name, name) : filter.tag === event.tag;
    if (!isMatch) return undefined;
  } else {
    const task = creates ? requestedTask(id, request) : await existingTask(store, id);
    if (!task || !matches(filter, task)) return undefined;
  }
  const subjects = subjectsOfRequest(entry);
  return { id, entry: { ...entry, value: NO_VALUE }, creates, subjects, event: event?.name };
}

/** The fields of a task that a filter tests. In a request from SQL they are not validated yet. */
interface TestedTask {
  readonly id: string;
  readonly name: unknown;
  readonly queue: unknown;
  readonly tags?: readonly unknown[] | undefined;
}

function requestedTask(id: string, request: Partial<RequestRecord>): TestedTask {
  const { queue } = Object(request.task?.options?.settings ?? request.options);
  return { id, name: request.name, queue: queue ?? DEFAULT_QUEUE, tags: tagsOfRequest(request) };
}

async function existingTask(store: Store, id: string): Promise<TestedTask | undefined> {
  // If the enqueue of `id` has joined another task, as with `unique`, that one is meant.
  const task = await readOutline(store, await joinedId(store, id));
  return task && { ...task.spec, queue: positionOf(task.spec, task.state).queue };
}

function allows(wanted: unknown, own: unknown): boolean {
  return wanted === undefined || [wanted].flat().some((each) => each === own);
}

function matches({ prefix = "", name, queue, tag }: RequestConditions, task: TestedTask): boolean {
  return (
    task.id.startsWith(prefix) &&
    allows(name, task.name) &&
    allows(queue, task.queue) &&
    (tag === undefined || task.tags?.includes(tag) === true)
  );
}
