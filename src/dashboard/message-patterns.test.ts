import { expect, test } from "vitest";
import { Breather } from "../base/async/breather.ts";
import { shortened } from "../base/text/printable.ts";
import { systemClock } from "../base/time/clock.ts";
import { hasPattern, patternsOf } from "./message-patterns.ts";

test.for<[message: (kind: string, id: number) => string, kinds: string[], pattern: string]>([
  [(code, id) => `SMTP ${code} for user${id}@a.org`, ["421", "550"], "SMTP 421 for …@a.org"],
  [(host, id) => `GET https://${host}/o/${id}`, ["a.org", "b.org"], "GET https://a.org/o/…"],
  [(host, id) => `connect ${host}:${id}`, ["10.0.0.1", "10.0.0.2"], "connect 10.0.0.1:…"],
  [(name) => `undefined (reading '${name}')`, ["id", "total"], "undefined (reading 'id')"],
])(
  "patterns: a word with few values stays, and an id goes (%#)",
  async ([message, kinds, pattern]) => {
    const [usual = "", rare = ""] = kinds;
    for (const length of [5, 32]) {
      const messages = Array.from({ length }, (_, id) => message(id < 2 ? rare : usual, id));
      const patterns = await patternsOf(messages, new Breather(systemClock));
      expect(new Set(patterns)).toEqual(new Set([pattern, pattern.replace(usual, rare)]));
      expect(messages.filter((each) => hasPattern(each, pattern))).toEqual(messages.slice(2));
    }
  },
);

test("patterns: many messages that differ only by an id have one", async () => {
  const messages = Array.from({ length: 30 }, (_, id) => `User ${id} not found`);
  expect(new Set(await patternsOf(messages, new Breather(systemClock)))).toEqual(
    new Set(["User … not found"]),
  );
});

test("patterns: a message must fit whole, word by word", () => {
  const messages = ["SMTP 42", "SMTP 421", "SMTP 42 x", "SMTP"];
  expect(messages.filter((each) => hasPattern(each, "SMTP 42"))).toEqual(["SMTP 42"]);
  expect(messages.filter((each) => hasPattern(each, "… 42"))).toEqual(["SMTP 42"]);
});

test("patterns: where a long message was cut makes no difference", async () => {
  const messages = Array.from({ length: 200 }, (_, id) => {
    const start = `SMTP ${id < 2 ? 550 : 421} for ${"a".repeat(id % 40)}${id}@a.org: `;
    return shortened(start + "the server cannot take it now; ".repeat(20), 500);
  });
  const patterns = [...new Set(await patternsOf(messages, new Breather(systemClock)))];
  expect(patterns.map((pattern) => pattern.slice(0, 10))).toEqual(["SMTP 550 f", "SMTP 421 f"]);
  const fitting = patterns.map((pattern) => messages.filter((each) => hasPattern(each, pattern)));
  expect(fitting).toEqual([messages.slice(0, 2), messages.slice(2)]);
});

test("patterns: a message's own … stands for no other word", async () => {
  const messages = ["SMTP … now", "SMTP 550 now"];
  const [pattern = ""] = await patternsOf(messages, new Breather(systemClock));
  expect(messages.filter((each) => hasPattern(each, pattern))).toEqual(["SMTP … now"]);
});

test("patterns: long work lets the event loop run", async () => {
  let [now, turns] = [0, 0];
  const nextTurn = (next: () => void) => {
    turns += 1;
    next();
  };
  // Each look at this clock takes a millisecond.
  const breather = new Breather({ monotonic: () => ++now, nextTurn });
  const messages = Array.from({ length: 100 }, (_, id) => `User ${id} not found`);
  expect(new Set(await patternsOf(messages, breather)).size).toBe(1);
  expect(turns).toBeGreaterThanOrEqual(20);
});
