import { expect, test } from "vitest";
import { createOutputStream, type ProgressRule } from "./command-output.ts";

function read(chunks: readonly string[], { stepMs = 0, rule = undefined as ProgressRule } = {}) {
  const lines: string[] = [];
  const percents: number[] = [];
  let now = 0;
  const reporter = {
    log: (text: string) => lines.push(...text.replaceAll("stdout: ", "").split("\n")),
    progress: (percent: number) => percents.push(percent),
  };
  const stream = createOutputStream("stdout", 1_000, rule, reporter, { monotonic: () => now });
  for (const chunk of chunks) {
    stream.push(Buffer.from(chunk));
    now += stepMs;
  }
  stream.end();
  return { lines, percents, kept: stream.kept().text };
}

test.each([
  ["a\n\r1%\r2%\r3%\nb\n", ["a", "3%", "b"]],
  ["a\n1%\r2%\r\nb\n", ["a", "2%", "b"]],
  ["1%\r2%\r", ["2%"]],
  ["1%\r  \rdone\n", ["done"]],
  ["a\r\nb\r\r\nc\r\n", ["a", "b", "c"]],
])("redraws: the log has the last version of each line of %j", (text, lines) => {
  expect(read([text]).lines).toEqual(lines);
  expect(read([...text]).lines).toEqual(lines);
});

test("redraws: a meter that runs for an hour is shown a few times", () => {
  const draws = Array.from({ length: 3_600 }, (_, second) => `${second}\r`);
  const { lines } = read(draws, { stepMs: 1_000 });
  expect(lines).toEqual(["60", "120", "240", "480", "960", "1920", "3599"]);
});

test("redraws: each of them reports progress", () => {
  expect(read(["1%\r2%\r3%\n"], { rule: /(\d+)%$/ }).percents).toEqual([1, 2, 3]);
});

test("redraws: beside reports in JSON, a line's end may come in two chunks", () => {
  const chunks = ["a\r", '\n{"progress":5}\r', "\nb\n"];
  const expected = { lines: ["a", "b"], percents: [5], kept: "a\nb\n" };
  expect(read(chunks, { rule: "json-lines" })).toEqual(expected);
});
