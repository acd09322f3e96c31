/**
 * Orders the request of an event (`event-request.ts`) among the others. It comes after the earlier
 * requests for tasks with its type and tag, and after earlier events for its tag. Later requests
 * for such a task come after it; for those, its id is an alias of the task (`subjects.ts`).
 */
import type { Clock } from "../../base/time/clock.ts";
import { PageReader } from "../../store/page-reader.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { type RequestRecord, tagsOfRequest, uncheckedRequestIn } from "./request-record.ts";
import { SubjectSet, type Subjects, subjectsOfRecord, subjectsOfRequest } from "./subjects.ts";

/** How long the events of one transaction may work before other requests go ahead. */
const TURN_MS = 250;
/** Most requests that {@link precedingEvents} returns. */
const PRECEDING_MAX = 500;

type AnyRequest = Partial<RequestRecord>;

/** An event must follow each earlier request with which it has one of these in common. */
function topicsOf(request: AnyRequest): string[] {
  const ofType = (tagsOfRequest(request) ?? []).map((tag) => `${request.name} ${tag}`);
  return request.event ? [...ofType, ` ${request.event.tag}`] : ofType;
}

/** What one pass over the requests has to know about events. */
export class EventRound {
  /** An event has used up its turn, so another pass must follow. */
  isUnfinished = false;
  readonly #turnEnds = new Map<string, number>();
  readonly #blockedTopics = new Set<string>();
  readonly #stayingIds = new Set<string>();

  /** When the turn of a transaction ends. The first call begins it. */
  endOfTurn(transaction: string, clock: Clock): number {
    return this.#turnEnds.getOrInsert(transaction, clock.monotonic() + TURN_MS);
  }

  /** Notes a request that was not carried out. */
  stays(request: RequestRecord): void {
    for (const topic of topicsOf(request)) this.#blockedTopics.add(topic);
    if (request.event) this.#stayingIds.add(request.id);
  }

  /** Whether it must follow a request that stays, and one of the two is an event. */
  async blocks(store: Store, request: RequestRecord): Promise<boolean> {
    if (request.event) return topicsOf(request).some((topic) => this.#blockedTopics.has(topic));
    if (this.#stayingIds.size === 0) return false;
    const { claims, changed } = subjectsOfRecord(request);
    const subjects = new SubjectSet();
    subjects.add({ claims, changed });
    await subjects.addAliases(store);
    return subjects.overlaps({ ids: [...this.#stayingIds], claims: [], changed: [] });
  }
}

/**
 * The subjects of the stored requests that must precede these events, of which the last has the key
 * `end`. If there are too many, it returns the first ones, up to the key `cutAt`.
 */
export async function precedingEvents(
  store: Store,
  events: readonly AnyRequest[],
  end: string,
  onPage: () => void,
): Promise<{ readonly subjects: readonly Subjects[]; readonly cutAt?: string }> {
  const topics = new Set(events.flatMap(topicsOf));
  const subjects: Subjects[] = [];
  for await (const { entries } of pagesOf(new PageReader(store), { ...REQUESTS_RANGE, end })) {
    for (const entry of entries) {
      if (!topicsOf(uncheckedRequestIn(entry.value)).some((topic) => topics.has(topic))) continue;
      subjects.push(subjectsOfRequest(entry));
      if (subjects.length === PRECEDING_MAX) return { subjects, cutAt: entry.key };
    }
    onPage();
  }
  return { subjects };
}
