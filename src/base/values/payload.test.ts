import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { digestOf } from "./digest.ts";
import { decodeJson, encodeJson } from "./json.ts";
import { JSON_DEPTH_MAX, outputOf, payloadOf } from "./payload.ts";

const taken = (value: unknown, bytesMax = 262_144) =>
  payloadOf(value, { what: "input", bytesMax: { bytes: bytesMax, ceiling: 1_048_576 } });
const notJson = (message: string) =>
  expect.objectContaining({ code: "NOT_JSON", message: expect.stringContaining(message) });
const tooLarge = (message: RegExp) =>
  expect.objectContaining({
    code: "PAYLOAD_TOO_LARGE",
    message: expect.stringMatching(message),
  });

test("payload: every accepted value equals its stored form, as JSON.stringify writes it", async () => {
  const given = fc.letrec<{ value: unknown }>((tie) => ({
    value: fc.oneof(
      { maxDepth: 4 },
      fc.constantFrom(null, true, false, undefined, -0),
      fc.constantFrom({ toJSON: () => -0 }, Object.create(null), new Array(2), "\ud800"),
      fc.constantFrom(runInNewContext("({ list: [-0] })"), { [Symbol("hidden")]: 1 }),
      fc.string({ unit: "binary" }),
      fc.integer(),
      fc.double({ noNaN: true, noDefaultInfinity: true }),
      fc.date({ noInvalidDate: true }),
      fc.array(tie("value"), { maxLength: 4 }),
      fc.dictionary(
        fc.string().filter((key) => key !== "__proto__"),
        tie("value"),
        { maxKeys: 4 },
      ),
    ),
  })).value;
  await fc.assert(
    fc.property(given, (value) => {
      const copy = taken(value);
      expect(JSON.stringify(copy)).toBe(JSON.stringify(value));
      if (value === undefined) return;
      const stored = decodeJson(encodeJson(value));
      expect(isDeepStrictEqual(copy, stored)).toBe(true);
      // Keys that were derived from the stored value stay valid.
      expect(digestOf(copy)).toBe(digestOf(stored));
    }),
    { seed: 90, numRuns: 1_000, examples: [[-0], [{ lines: [-0] }]] },
  );
});

test("payload: is refused exactly when it has more bytes as JSON than are allowed", async () => {
  await fc.assert(
    fc.property(
      fc.jsonValue({ stringUnit: "binary" }),
      fc.integer({ min: 1, max: 200 }),
      (value, most) => {
        fc.pre(!JSON.stringify(value).includes("__proto__"));
        const fits = Buffer.byteLength(JSON.stringify(value)) <= most;
        if (fits) taken(value, most);
        else
          expect(() => taken(value, most)).toThrow(
            tooLarge(/at most \d+ are allowed\. .*payloadBytesMax/),
          );
      },
    ),
  );
});

test("payload: later changes of the value do not matter", () => {
  const disks = [{ size: 1 }];
  const copy = taken({ disks });
  disks[0] = { size: 2 };
  expect(copy).toEqual({ disks: [{ size: 1 }] });
});

test("payload: members that are undefined are left out, in a list they are null", () => {
  const copy = taken({
    id: 1,
    error: undefined,
    list: [undefined, 1],
    gone: { toJSON: () => undefined },
  });
  expect(copy).toStrictEqual({ id: 1, list: [null, 1] });
});

test("payload: toJSON is respected", () => {
  const at = new Date(0);
  expect(taken({ at, nested: [{ toJSON: (key: string) => ({ key }) }] })).toEqual({
    at: "1970-01-01T00:00:00.000Z",
    nested: [{ key: "0" }],
  });
});

test("payload: plain objects of another realm are accepted", () => {
  expect(taken(runInNewContext("({ disks: [{ size: 1 }] })"))).toEqual({ disks: [{ size: 1 }] });
  const there = runInNewContext("new (class Disk {})()");
  expect(() => taken(there)).toThrow(notJson("pass a plain object"));
});

test.each([
  [{ disks: [0, { size: Number.NaN }] }, "input.disks[1].size cannot be stored as JSON: it is NaN"],
  [
    { "a b": { at: new Date(Number.NaN) } },
    'input["a b"].at cannot be stored as JSON: it is an inv',
  ],
  [{ toJSON: () => undefined }, "input cannot be stored as JSON: it is undefined"],
  [{ id: 1n }, "input.id cannot be stored as JSON: it is a BigInt; pass it as a string"],
  [[() => 1], "input[0] cannot be stored as JSON: it is a function"],
  [
    new Map(),
    "input cannot be stored as JSON: it is a value of type Map; convert it with Object.fromEntries",
  ],
  [new Set(), "input cannot be stored as JSON: it is a value of type Set; pass an array"],
  [{ a: new Uint8Array(2) }, "it is a value of type Uint8Array; pass it as a base64 string"],
  [{ toJSON: () => Symbol("x") }, "input cannot be stored as JSON: it is a symbol"],
  [JSON.parse('{"__proto__": 1}'), "input.__proto__ cannot be stored as JSON"],
])("payload: %o is refused by its path", (value, message) => {
  expect(() => taken(value)).toThrow(notJson(message));
});

test("payload: the same object may appear twice, but not within itself", () => {
  const shared = { a: 1 };
  taken([shared, shared]);
  const cycle: { self?: unknown } = {};
  cycle.self = [cycle];
  expect(() => taken({ of: cycle })).toThrow(/^input\.of\.self\[0\] .*a circular reference/);
});

test("payload: nesting is bounded", () => {
  const nested = (depth: number) => {
    let value: unknown = 1;
    for (let level = 0; level < depth; level += 1) value = [value];
    return value;
  };
  taken(nested(JSON_DEPTH_MAX));
  expect(() => taken(nested(JSON_DEPTH_MAX + 1))).toThrow(/too deeply nested/);
});

test("payload: a value that is far too large is refused before it is read completely", () => {
  let read = 0;
  const row = {
    toJSON: () => {
      read += 1;
      return "x".repeat(100);
    },
  };
  const rows = Array.from({ length: 100_000 }, () => row);
  expect(() => taken({ rows })).toThrow(tooLarge(/^The input is more than 1048576 bytes/));
  expect(read).toBeLessThan(11_000);
  expect(() => taken(new Array(2 ** 32 - 1))).toThrow(tooLarge(/more than/));
  expect(() => taken(Buffer.alloc(50_000_000))).toThrow(tooLarge(/more than/));
});

test("payload: a value that is only counted has a lower bound for its size, and fitting advice", () => {
  const rules = { what: "result", bytesMax: { bytes: 1_000, ceiling: 2_000_000 } };
  const points = (length: number) => Array.from({ length }, () => ({ at: [1_000.5, 48.25] }));
  const messageFor = (length: number) => {
    try {
      return String(outputOf(points(length), rules));
    } catch (error) {
      return String(error);
    }
  };
  expect(messageFor(100)).toContain(`is ${JSON.stringify(points(100)).length} bytes`);
  const [, least] = /is at least (\d+) bytes.*raise payloadBytesMax/.exec(messageFor(80_000)) ?? [];
  expect(Number(least) / JSON.stringify(points(80_000)).length).toSatisfy((r) => r > 0.8 && r <= 1);
  const chinese = Array.from({ length: 1_000 }, () => "任".repeat(1_000));
  expect(() => outputOf(chinese, rules)).toThrow(/pass a reference\.$/);
  expect(messageFor(120_000)).toMatch(/more than 2000000 bytes.*pass a reference\.$/);
});
