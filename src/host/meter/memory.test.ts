import { afterEach, expect, test, vi } from "vitest";
import type { Cgroups } from "./cgroups.ts";
import { memoryFree } from "./memory.ts";

const KIB = 1_024;
const MIB = 1_048_576;
const MEMINFO = "MemTotal:        8192 kB\nMemFree:    512 kB\nMemAvailable:     4096 kB\n";

function reading(files: Readonly<Record<string, string | number>>) {
  const all: Record<string, string | number> = { "/proc/meminfo": MEMINFO, ...files };
  return (path: string) => all[path]?.toString();
}

function groups(version: 1 | 2, ...directories: string[]): Cgroups {
  return { cpu: undefined, cpuacct: undefined, memory: { version, directories }, io: undefined };
}

const NONE: Cgroups = { cpu: undefined, cpuacct: undefined, memory: undefined, io: undefined };

afterEach(() => vi.unstubAllGlobals());

test("memory: without cgroups it is what the host has available", () => {
  expect(memoryFree(reading({}), NONE)).toBe(0.5);
});

test("memory: files that were read twice, and what is known of files, can be given up, too", () => {
  const second = reading({
    "/c/memory.max": 1_000 * KIB,
    "/c/memory.current": 990 * KIB,
    "/c/memory.stat":
      `anon ${680 * KIB}\nfile ${200 * KIB}\ninactive_file ${20 * KIB}\n` +
      `active_file ${180 * KIB}\nslab_reclaimable ${100 * KIB}\nslab ${110 * KIB}\n`,
  });
  expect(memoryFree(second, groups(2, "/c"))).toBe(0.31);
  const first = reading({
    "/c/memory.limit_in_bytes": 1_000 * KIB,
    "/c/memory.usage_in_bytes": 990 * KIB,
    "/c/memory.stat": `total_inactive_file ${20 * KIB}\ntotal_active_file ${180 * KIB}\n`,
  });
  expect(memoryFree(first, groups(1, "/c"))).toBe(0.21);
});

test("memory: version 2 has the container's limit, and files can be dropped", () => {
  const read = reading({
    "/c/memory.max": `${4 * MIB}\n`,
    "/c/memory.high": "max\n",
    "/c/memory.current": `${3 * MIB}\n`,
    "/c/memory.stat": `anon 5\ninactive_file ${MIB / 2}\nshmem 7\n`,
  });
  expect(memoryFree(read, groups(2, "/c"))).toBe(0.375);
});

test("memory: version 1 says the same under other names", () => {
  const read = reading({
    "/c/memory.limit_in_bytes": `${4 * MIB}\n`,
    "/c/memory.usage_in_bytes": `${4 * MIB}\n`,
    "/c/memory.stat": `inactive_file 1\ntotal_inactive_file ${MIB}\n`,
  });
  expect(memoryFree(read, groups(1, "/c"))).toBe(0.25);
});

test("memory: the fullest of host and cgroups counts", () => {
  const read = reading({
    "/a/b/memory.max": 2 * MIB,
    "/a/b/memory.current": MIB / 2,
    "/a/memory.max": 4 * MIB,
    "/a/memory.current": 3.6 * MIB,
  });
  expect(memoryFree(read, groups(2, "/a/b", "/a"))).toBeCloseTo(0.1);
});

test("memory: above memory.high there is as little headroom as above memory.max", () => {
  const read = reading({
    "/c/memory.max": 4 * MIB,
    "/c/memory.high": MIB,
    "/c/memory.current": MIB * 0.9,
  });
  expect(memoryFree(read, groups(2, "/c"))).toBeCloseTo(0.1);
});

test.each([
  [2, { "/c/memory.max": "max", "/c/memory.current": MIB }],
  [1, { "/c/memory.limit_in_bytes": "9223372036854771712", "/c/memory.usage_in_bytes": MIB }],
  [2, { "/c/memory.max": 2 * MIB }],
  [2, { "/c/memory.max": "nonsense", "/c/memory.current": MIB }],
  [2, {}],
] as const)(
  "memory: a cgroup of version %d without a limit (%j) limits nothing",
  (version, files) => {
    expect(memoryFree(reading(files), groups(version, "/c"))).toBe(0.5);
  },
);

test("memory: more in use than allowed is nothing free", () => {
  const read = reading({ "/c/memory.max": MIB, "/c/memory.current": 2 * MIB });
  expect(memoryFree(read, groups(2, "/c"))).toBe(0);
});

test("memory: without /proc, Node's own figures are used", () => {
  const free = memoryFree(() => undefined, NONE);
  expect(free).toBeGreaterThan(0);
  expect(free).toBeLessThanOrEqual(1);
});

test("memory: a Mac has headroom, because its own figure counts cached files as used", () => {
  vi.stubGlobal("process", Object.create(process, { platform: { value: "darwin" } }));
  expect(memoryFree(() => undefined, NONE)).toBe(1);
});
