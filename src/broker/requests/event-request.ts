/**
 * The request for an event's cancel or signal, if its send has `tx`. It is that of an ordinary
 * cancel or signal, except that its `name` and its one tag select the tasks.
 *
 * It must reach only the tasks from before the send. Its own revision does not tell which those
 * are, because it gets that some time after the commit. So there is one rule for each way in which
 * a task is enqueued, and none needs a clock:
 *
 * - Directly: the task was created by `asOf`, the newest revision at the send.
 * - By a deposit: the same, or the send has found the deposit waiting, and lists it.
 * - By a request: that has a lower number. The database numbers requests as they are made.
 */
import { digestOf } from "../../base/values/digest.ts";
import type { Moment } from "../../store/inbox.ts";
import { refusedDepositKey } from "../../task/keys/keyspace.ts";
import { sequenceOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";

/** The member `event` of such a request. */
export interface EventOfRequest extends Moment {
  readonly name: string;
  readonly tag: string;
  /** Is the same in all requests of the send, and in no other. */
  readonly sendId: string;
  /** The name of the send's record, if it has an id. */
  readonly once?: string | undefined;
  /** The idempotency records of the send's earlier starts of this type. */
  readonly starts: readonly string[];
  /** The `key` of a signal. */
  readonly key?: string | undefined;
}

/** The ids that the requests of events have if they are for such a task, one for each tag. */
export function eventIdsOf(name: unknown, tags: readonly unknown[] = []): string[] {
  return tags.map((tag) => `etask.event/${digestOf([name, tag])}`);
}

/** Tests for a task that was enqueued before the request `number`, and perhaps created later. */
export function enqueuedBefore({ deposits }: Moment, number: number) {
  const waited = new Set(deposits);
  return (spec: SpecRecord): boolean =>
    spec.requestNumber === undefined
      ? waited.has(refusedDepositKey(sequenceOf(spec)))
      : spec.requestNumber < number;
}
