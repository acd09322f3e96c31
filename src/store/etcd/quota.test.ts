import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { Endpoint } from "./endpoints.ts";
import { QUOTA_METRIC, QuotaReader } from "./quota.ts";

const GIB = 1024 ** 3;
const STATUS = { dbSize: GIB, dbSizeInUse: GIB, dbSizeQuota: 0, errors: [] };
const NOSPACE = ["memberID:1 alarm:NOSPACE "];

/** The metrics of a member, which drops the next `failures` requests. */
async function startMember(quotaBytes: number, failures = 0) {
  const server = createServer((request, response) => {
    if (member.failures-- > 0) return void request.socket.destroy();
    const version = 'etcd_server_version{server_version="3.5.33"} 1';
    response.end(`${version}\n${QUOTA_METRIC} ${member.quotaBytes}\n`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const endpoint = new Endpoint({ host: "127.0.0.1", port }, undefined);
  const member = {
    endpoint,
    quotaBytes,
    failures,
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
  return member;
}

function readerOf(members: readonly { readonly endpoint: Endpoint }[], given?: number) {
  const clock = createVirtualClock();
  const usable = members.map(({ endpoint }) => endpoint);
  return { clock, reader: new QuotaReader({ usable }, { clock, tls: undefined, given }) };
}

test("quota: one failed request, even the first, does not lead to the guess", async () => {
  await using member = await startMember(8 * GIB, 1);
  const { reader } = readerOf([member]);
  expect(await reader.of(member.endpoint, STATUS)).toEqual({ bytes: 8 * GIB, source: "server" });
});

test("quota: a member keeps what it has reported until it reports another", async () => {
  await using member = await startMember(8 * GIB);
  await using other = await startMember(4 * GIB);
  const { clock, reader } = readerOf([member, other]);
  for (const { endpoint } of [member, other]) await reader.of(endpoint, STATUS);
  member.quotaBytes = 16 * GIB;
  member.failures = 1;
  await clock.advance("11m");
  expect(await reader.of(member.endpoint, STATUS)).toMatchObject({ bytes: 8 * GIB });
  await clock.advance("1m");
  expect(await reader.of(member.endpoint, STATUS)).toMatchObject({ bytes: 16 * GIB });
});

test.each(["metrics", "status"])("quota: a silent member has that in another's %s", async (way) => {
  await using silent = await startMember(8 * GIB, Infinity);
  await using other = await startMember(8 * GIB, way === "status" ? Infinity : 0);
  const { reader } = readerOf([silent, other]);
  if (way === "status") await reader.of(other.endpoint, { ...STATUS, dbSizeQuota: 8 * GIB });
  expect(await reader.of(silent.endpoint, STATUS)).toEqual({ bytes: 8 * GIB, source: "server" });
});

test.each([
  ["below it", 1.9, [], 2 * GIB],
  ["just above it, with an alarm", 2.01, NOSPACE, 2 * GIB],
  ["just above it, without an alarm", 2.01, [], undefined],
  ["far above it, with an alarm", 8, NOSPACE, undefined],
])("quota: the guess, after a file %s", async (_what, gibibytes, errors, bytes) => {
  await using member = await startMember(8 * GIB, Infinity);
  const { reader } = readerOf([member]);
  const large = { ...STATUS, dbSize: gibibytes * GIB, errors };
  expect(await reader.of(member.endpoint, large)).toEqual({ bytes, source: "assumed" });
  // A defragmentation changes nothing.
  expect(await reader.of(member.endpoint, STATUS)).toEqual({ bytes, source: "assumed" });
});

test.each([
  ["a higher one", 8 * GIB, 0, { bytes: 4 * GIB, source: "url" }],
  ["a lower one", 2 * GIB, 0, { bytes: 2 * GIB, source: "server" }],
  ["that it has none", -1, 0, { bytes: 4 * GIB, source: "url" }],
  ["nothing", 2 * GIB, Infinity, { bytes: 4 * GIB, source: "url" }],
])("quota: that of the URL, if the server reports %s", async (_what, bytes, failures, quota) => {
  await using member = await startMember(bytes, failures);
  const { reader } = readerOf([member], 4 * GIB);
  expect(await reader.of(member.endpoint, STATUS)).toEqual(quota);
});
