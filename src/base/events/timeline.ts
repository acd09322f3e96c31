/**
 * A live feed of what each task in this process does, its timeline: it started, ran a step, logged
 * a line, failed. The worker adds entries with `addToTimeline`, and `etask worker --watch` prints
 * them with `followTimeline`.
 *
 * The entries are not public events, because they hold the text of `ctx.log`. They still use a
 * diagnostics channel, since the app may use another copy of the package than the command does.
 */
import { channel } from "node:diagnostics_channel";
import type { Failure } from "./event-payloads.ts";
import { outside } from "./outside.ts";

/** Something that a task does for the first time. A replay repeats none of these. */
export type TimelineEvent =
  | { readonly is: "started"; readonly attempt: number }
  | { readonly is: "resumed" }
  | { readonly is: "log"; readonly text: string }
  | { readonly is: "step"; readonly step: string; readonly failure: Failure | undefined }
  | { readonly is: "sleep"; readonly ms: number }
  | { readonly is: "wait"; readonly signal: string; readonly ms: number | undefined }
  | { readonly is: "wait-ended"; readonly signal: string; readonly timedOut: boolean }
  | { readonly is: "asleep"; readonly waitsFor: string }
  | { readonly is: "snoozed"; readonly delayMs: number; readonly waitsFor: string | undefined }
  | { readonly is: "retry"; readonly delayMs: number; readonly failure: Failure }
  | { readonly is: "failed"; readonly failure: Failure }
  | { readonly is: "succeeded" | "cancelled" | "released" | "again" };

/** A {@link TimelineEvent} with its task. */
export type TimelineEntry = TimelineEvent & { readonly id: string; readonly name: string };

/** What an entry needs of an attempt. */
type AttemptRef = { readonly id: string; readonly ready: { readonly name: string } };

const TIMELINE = channel(Symbol.for("etask.story"));

/** Whether anybody follows the timeline. Ask first, so that other workers build no entries. */
export function isTimelineFollowed(): boolean {
  return TIMELINE.hasSubscribers;
}

/** Adds to the timeline of a task. */
export function addToTimeline({ id, ready }: AttemptRef, happening: TimelineEvent): void {
  outside(() => TIMELINE.publish({ ...happening, id, name: ready.name }));
}

/** Calls `callback` with each entry, until the returned function is called. */
export function followTimeline(callback: (entry: TimelineEntry) => void): () => void {
  const listener = (entry: unknown) => callback(entry as TimelineEntry);
  TIMELINE.subscribe(listener);
  return () => void TIMELINE.unsubscribe(listener);
}
