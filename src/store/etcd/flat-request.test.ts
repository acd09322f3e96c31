import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import protobuf from "protobufjs";
import { describe, expect, test } from "vitest";
import { extent } from "../../../test/support/extent.ts";
import { COMMIT_PARTS_MAX, PART_OPS_MAX } from "../limits.ts";
import { del, type Guard, keyAbsent, keyUnchanged, type Part, put, type Write } from "../part.ts";
import { flatRequest } from "./flat-request.ts";
import { txnRequest } from "./kv.ts";
import { encodeTxnRequest } from "./proto/generated/etcd.ts";

const PROTO = new URL("./proto/etcd.proto", import.meta.url);
const TXN = protobuf.parse(readFileSync(PROTO, "utf8")).root.lookupType("etcdserverpb.TxnRequest");

interface Txn {
  readonly compare?: readonly object[];
  readonly success?: readonly { readonly requestTxn?: Txn }[];
  readonly failure?: readonly object[];
}

/** Decodes a message with protobufjs' reflection. */
function read(bytes: Uint8Array): Txn {
  return TXN.toObject(TXN.decode(bytes), { longs: String, enums: String, bytes: String });
}

function writesOf({ success = [] }: Txn): object[] {
  return success.flatMap((op) => (op.requestTxn ? writesOf(op.requestTxn) : [op]));
}

function comparesOf({ compare = [], success = [] }: Txn): object[] {
  return [...compare, ...success.flatMap(({ requestTxn }) => comparesOf(requestTxn ?? {}))];
}

function distinct(items: readonly object[]): string[] {
  return [...new Set(items.map((item) => JSON.stringify(item)))].sort();
}

/** The most operations on any path into a transaction, as etcd counts them. */
function depthOf({ compare = [], success = [], failure = [] }: Txn): number {
  const inner = success.map(({ requestTxn }) => (requestTxn ? depthOf(requestTxn) : 0));
  return Math.max(compare.length, success.length, failure.length) + Math.max(0, ...inner);
}

const revisions = fc.oneof(
  fc.integer({ min: 1, max: 300 }),
  fc.maxSafeNat().map((n) => n || 1),
);
const keys = fc.string({ unit: fc.constantFrom("a", "/", "~", " "), minLength: 1, maxLength: 200 });
const leases = fc.constantFrom(undefined, "1", "7587", "9223372036854775806", "none", "-4");

function guard(key: string): fc.Arbitrary<Guard> {
  return fc.oneof(
    fc.constantFrom<Guard>({ key, is: "absent" }, { key, is: "present" }),
    revisions.map((modRevision): Guard => ({ key, is: "unchanged", modRevision })),
    revisions.map((createRevision): Guard => ({ key, is: "created", createRevision })),
  );
}

function write(key: string): fc.Arbitrary<Write> {
  const value = fc.uint8Array({ maxLength: 300 });
  const puts = fc.tuple(value, leases).map(([bytes, lease]) => put(key, bytes, lease));
  return fc.oneof(puts, fc.constant(del(key)));
}

/** Parts with separate keys to write and one common guard. */
const commits = fc
  .tuple(guard("shared"), fc.array(keys, { minLength: 2, maxLength: 60 }))
  .chain(([shared, names]) =>
    fc.tuple(
      ...names.map((name, part) => {
        const own = [0, 1, 2, 3].map((n) => write(`${part}/${n}/${name}`));
        const parts = fc.tuple(
          guard(`${part}/${name}`),
          fc.tuple(...own),
          fc.integer({ min: 1, max: 4 }),
        );
        return parts.map(
          ([seen, writes, count]): Part => ({
            guards: [shared, seen],
            writes: writes.slice(0, count),
            otherwise: ["shared"],
          }),
        );
      }),
    ),
  );

const NAMESPACE = "name space/";

const flatOf = (parts: readonly Part[]) => flatRequest(parts, NAMESPACE);

describe("the flat form", () => {
  test("it has the guards and writes of the nested form, within etcd's limits", async () => {
    await fc.assert(
      fc.property(commits, (parts) => {
        const flat = read(flatOf(parts) as Uint8Array);
        const nested = read(encodeTxnRequest(txnRequest(parts), NAMESPACE));
        expect(writesOf(flat)).toEqual(writesOf(nested));
        expect(distinct(flat.compare ?? [])).toEqual(distinct(comparesOf(nested)));
        expect(comparesOf(flat)).toHaveLength(parts.length + 1);
        expect(depthOf(flat)).toBeLessThanOrEqual(128);
      }),
      { numRuns: extent(60, 300) },
    );
  });

  test("the largest commit fits when its parts share their guards", () => {
    const parts = Array.from({ length: COMMIT_PARTS_MAX }, (_, part) => ({
      guards: Array.from({ length: PART_OPS_MAX }, (_, n) => keyAbsent(`g/${n}`)),
      writes: Array.from({ length: PART_OPS_MAX }, (_, n) => del(`w/${part}/${n}`)),
    }));
    const flat = read(flatOf(parts) as Uint8Array);
    expect(depthOf(flat)).toBeLessThanOrEqual(128);
    expect(writesOf(flat)).toHaveLength(COMMIT_PARTS_MAX * PART_OPS_MAX);
  });

  test("there is none when parts disagree on a key, one never holds, or guards are too many", () => {
    const part = (name: string, ...guards: Guard[]): Part => ({ guards, writes: [del(name)] });
    const never: Guard = { key: "a", is: "unchanged", modRevision: 0 };
    expect(flatOf([part("x", keyAbsent("a")), part("y", keyUnchanged("a", 5))])).toBe(undefined);
    expect(flatOf([part("x", never), part("y")])).toBe(undefined);
    const many = (count: number) =>
      Array.from({ length: count }, (_, n) => part(`w/${n}`, keyAbsent(`g/${n}`)));
    expect(flatOf(many(128))).toBeDefined();
    expect(flatOf(many(129))).toBe(undefined);
  });

  test("a revision that is no safe integer is refused, and does not spoil the next commit", () => {
    const parts = (modRevision: number): Part[] => [
      { guards: [{ key: "a", is: "unchanged", modRevision }], writes: [del("x")] },
      { guards: [], writes: [del("y")] },
    ];
    const good = flatOf(parts(7));
    for (const bad of [-1, 0.5, Number.NaN, 2 ** 53]) {
      expect(() => flatOf(parts(bad))).toThrow(RangeError);
    }
    expect(flatOf(parts(7))).toEqual(good);
  });
});
