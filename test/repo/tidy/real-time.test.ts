/**
 * A slow machine fails no test. So a test has no upper bound on real time and no short real lease,
 * unless a comment "Real time: …" on the lines above says why time is its subject.
 *
 * Names are followed within one file. Leases are not checked in a file that uses virtual time and
 * starts no server or process.
 */
import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { filesIn, textOf } from "./files.ts";
import { lineOf, nodesIn, parse } from "./sources.ts";

const LEASE_MS_MIN = 10_000;
const STOPWATCH =
  /(performance\.now|Date\.now|systemClock\.(now|monotonic)|hrtime\.bigint)\(\) - |waitedMs\(/;
const LEASE = /(?:\bleaseTtl: |--lease-ttl"?,? |\.grant\(|\bopenSession\(.*ttlMs: )"?(\w+)/g;
const VIRTUAL = /createWorld|VirtualClock|\bWorld\b|\bworld\.(clock|drive|until)|\/sim\//;
const REAL = /startEtcd|startPostgres|postgresForFile|scenarioStores|child_process|startProgram/;
/** They only parse options, or hold the cases below. */
const WITHOUT_CLOCK = /(options|agent-config\.long|real-time)\.test\.ts$/;

const ADVICE =
  "Assert the event and its reason, use virtual time, or grant LONG_LEASE_MS and revoke it. " +
  'If time is the subject, say why in a comment above the line: "// Real time: …".';

/** The value that an assertion bounds from above. */
function boundedBy(node: ts.Node): string | undefined {
  if (!ts.isCallExpression(node)) return undefined;
  const callee = node.expression.getText();
  if (/\.toBeLessThan(OrEqual)?$/.test(callee)) return callee;
  if (!/^(assert(\.ok)?|expect)$/.test(callee)) return undefined;
  return /(.*) <=? /s.exec(node.arguments[0]?.getText() ?? "")?.[1];
}

function upperBoundsIn(text: string): number[] {
  if (!STOPWATCH.test(text)) return [];
  const { tree } = parse("test.ts", text);
  const durations = [...text.matchAll(/(\w+) = (.*)/g)]
    .filter(([, , value = ""]) => STOPWATCH.test(value))
    .map(([, name]) => name);
  const isDuration = (value = "") =>
    STOPWATCH.test(value) || value.split(/\W+/).some((name) => durations.includes(name));
  return nodesIn(tree)
    .filter((node) => isDuration(boundedBy(node)))
    .map((node) => lineOf(tree, node));
}

function shortLeasesIn(text: string): number[] {
  if (VIRTUAL.test(text) && !REAL.test(text)) return [];
  const isShort = ([option, given = ""]: RegExpMatchArray) => {
    const value = new RegExp(`const ${given} = "?(\\w+)"?;`).exec(text)?.[1] ?? given;
    const [, count, unit] = /^(\d+)(ms|s)?$/.exec(value.replaceAll("_", "")) ?? [];
    const ms = Number(count) * (unit === "s" ? 1_000 : 1);
    const isRefused = option.startsWith("--") && ms < 2_000;
    return ms < LEASE_MS_MIN && !isRefused;
  };
  return [...text.matchAll(LEASE)]
    .filter(isShort)
    .map(({ index }) => text.slice(0, index).split("\n").length);
}

/** The numbers of the lines that break the rule. */
function faultsIn(text: string): number[] {
  const isExplained = (line: number) => {
    const above = text.split("\n", line - 1).join("\n");
    return /\/\/ Real time: \S.*(\n *\/\/.*)*$/.test(above);
  };
  return [...upperBoundsIn(text), ...shortLeasesIn(text)].filter((line) => !isExplained(line));
}

test("real time: no test has an upper bound or a short lease without a reason", () => {
  const faults = [...filesIn("test", /\.ts$/), ...filesIn("src", /\.test\.ts$/)]
    .filter((path) => !WITHOUT_CLOCK.test(path))
    .flatMap((path) => faultsIn(textOf(path)).map((line) => `${path}:${line}`));
  expect(faults, ADVICE).toEqual([]);
});

test.each([
  "expect(performance.now() - begun).toBeLessThan(5_000);",
  "const took = Date.now() - begun;\nexpect(took, 'why').toBeLessThanOrEqual(MOST);",
  "most = Math.max(most, systemClock.monotonic() - begun);\nassert.ok(most > 1 && most < 9);",
  "expect(await waitedMs(read)).toBeLessThan(3_000);",
  'app.createWorker({ leaseTtl: "5s" });',
  "const TTL_MS = 2_000;\ncreateApp({ beat: { leaseTtl: TTL_MS } });",
  'start("worker", "--lease-ttl", "2500ms");',
  "openSession(store, runtime, { key, ttlMs: 2_000 });",
  "createWorld(); startEtcd();\nstore.grant(1_000);",
  "// Real time:\nstore.grant(1_000);",
  "// Real time: it expires.\nstore.grant(1_000);\nstore.grant(1_000);",
])("real time: refuses the last line of %j", (text) => {
  expect(faultsIn(text)).toEqual([text.split("\n").length]);
});

test.each([
  "expect(performance.now() - begun).toBeGreaterThan(5_000);",
  "expect(world.clock.monotonic() - begun).toBeLessThan(2_000);",
  "const took = Date.now() - begun;\nexpect(reads).toBeLessThan(10);",
  'createWorld(); app.createWorker({ leaseTtl: "5s" });',
  'app.createWorker({ leaseTtl: "5m" }); store.grant(LONG_LEASE_MS);',
  "// Real time: the server\n// ends it.\nstore.grant(1_000);",
])("real time: accepts %j", (text) => {
  expect(faultsIn(text)).toEqual([]);
});
