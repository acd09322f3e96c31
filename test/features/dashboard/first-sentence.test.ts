import { expect, test } from "vitest";
import { splitFirstSentence } from "../../../web/first-sentence.ts";

test.each([
  ["It is paused. Fix it. Then wait", "It is paused", "Fix it. Then wait"],
  ['It needs "1. Pay". Fix it', 'It needs "1. Pay"', "Fix it"],
  ["No undo (Refused. Call us). Fix it", "No undo (Refused. Call us)", "Fix it"],
  ["Name a city, e.g. Rome", "Name a city, e.g. Rome", ""],
  ["mail.Send took 1.5s.", "mail.Send took 1.5s.", ""],
])("the first sentence of: %s", (text, first, rest) => {
  expect(splitFirstSentence(text)).toEqual([first, rest]);
});
