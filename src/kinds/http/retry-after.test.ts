import { afterEach, expect, test, vi } from "vitest";
import { retryAfterMs } from "./retry-after.ts";

afterEach(() => {
  vi.unstubAllEnvs();
});

const NOW = Date.UTC(2030, 0, 1, 12);

test.each([
  [undefined, undefined],
  ["0", 0],
  [" 120 ", 120_000],
  ["Tue, 01 Jan 2030 12:00:30 GMT", 30_000],
  ["Tue, 01 Jan 2030 11:00:00 GMT", 0],
  ["99999999999999999999", 86_400_000],
  ["Fri, 01 Jan 2040 00:00:00 GMT", 86_400_000],
  ["Tuesday, 01-Jan-30 12:00:30 GMT", 30_000],
  ["Tue Jan  1 12:00:30 2030", 30_000],
  ["2030-01-01T13:00:30+01:00", 30_000],
  ["2030-01-01T12:00:30", undefined],
  ["Tue, 01 Jan 2030 25:00:00 GMT", undefined],
  ["Tue, 5", undefined],
  ["-5", undefined],
  ["2.0", 2_000],
  ["0.5", 500],
  ["1.1", 1_100],
  ["2, 2", 2_000],
  ["1e999", 86_400_000],
  ["21 Oct 2030 07:28", undefined],
  ["5 seconds", 5_000],
  ["-5x", undefined],
  ["soon", undefined],
  ["", undefined],
])("Retry-After: %s means %s ms, wherever the worker is", (header, ms) => {
  vi.stubEnv("TZ", "America/New_York");
  expect(retryAfterMs((name) => (name === "retry-after" ? header : null), NOW)).toBe(ms);
});

test.each([
  ["1500", 1_500],
  ["20.5", 21],
  ["0", 0],
  ["1e30", 86_400_000],
  ["-1", 7_000],
  ["soon", 7_000],
])("retry-after-ms: %s beside Retry-After: 7 means %s ms", (header, ms) => {
  expect(retryAfterMs((name) => (name === "retry-after" ? "7" : header), NOW)).toBe(ms);
});
