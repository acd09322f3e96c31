import { expect, test } from "vitest";
import { parseRate } from "./rate.ts";

const read = (given: unknown) =>
  parseRate("starts", given, { countMax: 1_000, perMsMin: 100, perMsMax: 86_400_000 });

test.each(["100/min", "100/m", "100/1m", " 100 / 60 s ", "100 per minute", "100 in 1m"])(
  "rate: %j is 100 a minute",
  (given) => {
    expect(read(given)).toEqual({ count: 100, perMs: 60_000 });
  },
);

test.each([100, "100", "/min", "100/", "100/60", "0/s", "1.000/min", "100/M", "1/m 30s", "1/2d"])(
  "rate: %j is refused, by name",
  (given) => {
    expect(() => read(given)).toThrow(/starts must be /);
  },
);
