import { forgetMistakes, type Mistake } from "../../src/base/events/mistakes.ts";
import { type EventLog, noteEvents } from "./events.ts";

/** Notes the mistakes from now on, also those that this process has reported before. */
export function noteMistakes(): EventLog<Mistake> {
  forgetMistakes();
  return noteEvents("etask:code:mistake");
}
