import assert from "node:assert/strict";
import * as fc from "fast-check";
import { describe, test } from "vitest";
import { inRange, prefixRange } from "../range.ts";
import {
  decodeEntry,
  decodeHead,
  decodeHistory,
  encodeEntry,
  encodeLog,
  historyKey,
  logRevision,
  logTime,
} from "./records.ts";
import { bytesOf } from "./tables.ts";

const revision = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER });
const bytes = fc.uint8Array({ maxLength: 40 });
const key = fc.stringMatching(/^[ -~]{1,40}$/);
const lease = fc.option(fc.stringMatching(/^[0-9a-f]{1,16}$/), { nil: undefined });
const plain = { noNullPrototype: true };
const written = fc.record(
  { createRevision: revision, modRevision: revision, version: revision, lease },
  plain,
);
const head = fc.oneof(
  written,
  written.map((each) => ({ ...each, createRevision: each.modRevision, version: 1 })),
);

describe("records", () => {
  test("an entry comes back as it was", async () => {
    await fc.assert(
      fc.property(key, head, bytes, (key, head, value) => {
        const record = encodeEntry(head, value);
        assert.deepEqual(decodeHead(record), head);
        const { lease, ...rest } = head;
        const expected = { key, value, ...rest, ...(lease === undefined ? {} : { lease }) };
        assert.deepEqual(decodeEntry(key, record), expected);
        // Bytes from another thread are a plain `Uint8Array`, not a `Buffer`.
        assert.deepEqual(decodeEntry(key, new Uint8Array(record)), expected);
      }),
    );
  });

  test("changes come back in order, as they were", async () => {
    const entry = fc.option(fc.uint8Array({ minLength: 25, maxLength: 60 }), { nil: undefined });
    const change = fc.record({ key, after: entry, before: entry }, plain);
    await fc.assert(
      fc.property(fc.nat(), fc.array(change, { maxLength: 5 }), (time, changes) => {
        const record = encodeLog(
          time,
          changes.map((change) => ({ ...change, key: bytesOf(change.key) })),
        );
        assert.equal(logTime(record), time);
        const side = (side: "before" | "after") =>
          decodeHistory(record, prefixRange(""), side).map(([key, entry]) => ({
            key,
            [side]: entry && new Uint8Array(entry),
          }));
        assert.deepEqual(
          side("after"),
          changes.map(({ key, after }) => ({ key, after })),
        );
        assert.deepEqual(
          side("before"),
          changes.map(({ key, before }) => ({ key, before })),
        );
      }),
    );
  });

  test("only the changes of the requested range are found in a log record", async () => {
    const bound = fc.stringMatching(/^[ -~]{0,3}$/);
    const keys = fc.array(fc.stringMatching(/^[a-c]{1,4}$/), { maxLength: 8 });
    await fc.assert(
      fc.property(keys, bound, bound, (keys, start, end) => {
        const change = { after: undefined, before: undefined };
        const record = encodeLog(
          0,
          keys.map((key) => ({ ...change, key: bytesOf(key) })),
        );
        const found = decodeHistory(record, { start, end }, "after").map(([key]) => key);
        assert.deepEqual(
          found,
          keys.filter((key) => inRange({ start, end }, key)),
        );
      }),
    );
  });

  test("log keys sort as their revisions and parts do", async () => {
    const part = fc.nat();
    await fc.assert(
      fc.property(revision, part, revision, part, (one, first, other, second) => {
        const order = Math.sign(one - other) || Math.sign(first - second);
        assert.equal(Buffer.compare(historyKey(one, first), historyKey(other, second)), order);
        assert.equal(logRevision(historyKey(one, first)), one);
      }),
    );
  });
});
