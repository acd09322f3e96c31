import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { aborted, onAbort } from "./aborted.ts";

test("aborted: many callbacks share one listener, which is removed with the last of them", () => {
  const { signal } = new AbortController();
  const act = () => {};
  const forget = Array.from({ length: 20 }, () => onAbort(signal, act));
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  for (const each of forget.slice(1)) each();
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  forget[0]?.();
  const forgetLate = onAbort(signal, act);
  // Called twice: the second call must not remove the listener of somebody else.
  forget[0]?.();
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  forgetLate();
  expect(getEventListeners(signal, "abort")).toHaveLength(0);
});

test("aborted: a callback runs once, at once if the signal has aborted, and never if taken back", async () => {
  const controller = new AbortController();
  const done: string[] = [];
  onAbort(controller.signal, () => done.push("kept"));
  onAbort(controller.signal, () => done.push("taken back"))();
  controller.abort();
  onAbort(controller.signal, () => done.push("late"));
  await aborted(controller.signal);
  expect(done).toEqual(["kept", "late"]);
});
