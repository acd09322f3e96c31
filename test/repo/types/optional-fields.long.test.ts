/** Under `exactOptionalPropertyTypes`, an option takes `undefined` only if its type says so. */
import { expect, test } from "vitest";
import { givenFields } from "./given-fields.ts";

/** Types that a program may pass or implement, but that are neither options nor definitions. */
const NO_OPTIONS = `Store Part Clock Codec FollowedChat NodeResponse QueueEventsListener
  RegisteredTask Signal TaskStream TaskContext TaskHandle Snooze UserMessage
  TaskView TaskChange TaskFailure TaskInTree Refused RetryDivergence ResolvedEtcdOptions
  AttemptCall AttemptReport Enqueued Synchronous`.split(/\s+/);

/** A variable that happens to be `undefined` must not widen a change, or what a user may see. */
const SELECTING =
  /^(RootFilter|TaskFilter|DeadLetterFilter)\.|^(Set|Pause|Resume)LimitOptions\.key$/;
const ALSO_SELECTING = [
  "RetryEndedOptions.state",
  "Queue.state",
  "Queue.timestamp",
  "TaskQuery.tag",
  "TokenScope.id",
];

/** `undefined` is refused here, because it comes from a wrong import. */
const IMPORTED = ["TestAppOptions.app"];

test("types: every optional field takes undefined, unless it selects what is changed", () => {
  const fields = givenFields(NO_OPTIONS);
  const names = fields.map(({ name }) => name);
  // An option of a call, a definition, a step, a class's constructor, and of other entry points.
  const reached = "DelayOptions.id TaskDefinition.onFailed MapOptions.chunk FailureHints.final";
  const elsewhere = "HttpPollOptions.every ClientOptions.url TaskFilter.queue";
  expect(names).toEqual(expect.arrayContaining(`${reached} ${elsewhere}`.split(" ")));
  const strict = [...ALSO_SELECTING, ...IMPORTED];
  expect(names).toEqual(expect.arrayContaining(strict));

  const wrong = fields.flatMap(({ name, file, takesUndefined }) => {
    const shouldTake = !SELECTING.test(name) && !strict.includes(name);
    if (takesUndefined === shouldTake) return [];
    return `${file}: ${name} must ${shouldTake ? "" : "not "}be written as "?: T | undefined"`;
  });
  expect(wrong).toEqual([]);
});
