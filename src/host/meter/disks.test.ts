import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Cgroups } from "./cgroups.ts";
import { DiskMeter } from "./disks.ts";

const HOST = "/proc/pressure/io";
const NONE: Cgroups = { cpu: undefined, cpuacct: undefined, memory: undefined, io: undefined };
const OWN = [7, 8];

/** The format of `Documentation/accounting/psi.rst`, with times in microseconds. */
function pressure(someMs: number): string {
  const full = `full avg10=1.10 avg60=1.00 avg300=0.30 total=${someMs * 500}`;
  return `some avg10=23.45 avg60=11.46 avg300=3.62 total=${someMs * 1_000}\n${full}\n`;
}

interface Moved {
  readonly read?: number;
  readonly written?: number;
}

/** A host whose files reflect everything that has happened so far; sizes are in KiB. */
function makeHost(cgroups: Cgroups = NONE) {
  const files: Record<string, string> = { [HOST]: pressure(0) };
  const sums = { at: 0, waited: 0, in: 0, out: 0, ownRead: 0, ownWritten: 0 };
  const write = (dirty: number) => {
    files[HOST] = pressure(sums.waited);
    files["/proc/vmstat"] = `nr_dirty 9\npgpgin ${sums.in}\npgpgout ${sums.out}\npswpin 0\n`;
    files["/proc/meminfo"] = `MemTotal: 9 kB\nDirty:       ${dirty} kB\nWriteback:   0 kB\n`;
    files["/proc/7/io"] = `rchar: 5\nread_bytes: ${sums.ownRead * 1_024}\nwrite_bytes: 0\n`;
    files["/proc/8/io"] =
      `read_bytes: 0\nwrite_bytes: ${(sums.ownWritten + 4) * 1_024}\n` +
      "cancelled_write_bytes: 4096\n";
  };
  write(0);
  const meter = new DiskMeter((path) => files[path], cgroups, 0);
  return {
    files,
    meter,
    /**
     * One second in which somebody waited for `waited` ms; `dirty` data are not written out yet.
     */
    second(waited: number, all: Moved, own?: Moved, dirty = 0): number | undefined {
      sums.at += 1_000;
      sums.waited += waited;
      sums.in += all.read ?? 0;
      sums.out += all.written ?? 0;
      sums.ownRead += own?.read ?? 0;
      sums.ownWritten += own?.written ?? 0;
      write(dirty);
      return meter.sample(sums.at, own && OWN);
    },
  };
}

test("disks: the result is the share of the time in which somebody waited", () => {
  const host = makeHost();
  expect(host.second(0, {})).toBe(0);
  expect(host.second(730, { read: 9 })).toBe(0.73);
  expect(host.second(1_020, {})).toBe(1);
});

test("disks: in a container its own pressure counts when that is higher", () => {
  const directories = ["/c/a", "/c"];
  const host = makeHost({ ...NONE, io: { version: 2, directories } });
  host.files["/c/a/io.pressure"] = pressure(100);
  host.files["/c/io.pressure"] = pressure(100);
  expect(host.second(200, {})).toBe(0.2);
  host.files["/c/a/io.pressure"] = pressure(1_000);
  expect(host.second(200, {})).toBe(0.9);
  // While idle tasks run, it is mostly they who wait there.
  host.second(200, {}, {});
  host.files["/c/a/io.pressure"] = pressure(2_000);
  expect(host.second(300, { read: 100 }, { read: 0 })).toBe(0.3);
});

test("disks: what idle tasks read themselves is not held against them", () => {
  const host = makeHost();
  expect(host.second(900, { read: 800 }, { read: 800 })).toBe(0);
  expect(host.second(900, { read: 1_000 }, { read: 1_000 })).toBe(0);
  expect(host.second(900, { read: 1_000 }, { read: 900 })).toBeCloseTo(0.18);
  expect(host.second(900, { read: 1_000 }, { read: 500 })).toBeCloseTo(0.9);
  expect(host.second(900, { written: 1_000 }, { read: 0 })).toBeCloseTo(0.9);
  expect(host.second(900, {}, { read: 0 })).toBe(0);
});

test("disks: nor is what they have written and the kernel writes out later", () => {
  const host = makeHost();
  host.second(0, {}, {});
  expect(host.second(900, {}, { written: 500 }, 500)).toBe(0);
  expect(host.second(900, { written: 100 }, { written: 500 }, 900)).toBe(0);
  expect(host.second(900, { written: 1_000 }, { written: 100 })).toBe(0);
  expect(host.second(900, { written: 1_000 }, { written: 0 })).toBeCloseTo(0.9);
});

test("disks: written data that no longer wait to be written out excuse nothing", () => {
  const host = makeHost();
  host.second(0, {}, {});
  expect(host.second(900, {}, { written: 5_000 }, 10)).toBe(0);
  expect(host.second(900, { written: 1_000 }, { written: 0 })).toBeCloseTo(0.9);
});

test("disks: the first sample with idle tasks cannot tell who has read", () => {
  const host = makeHost();
  host.second(900, { read: 1_000 });
  expect(host.second(900, { read: 1_000 }, { read: 10 })).toBe(0);
  expect(host.second(900, { read: 1_000 }, { read: 10 })).toBeCloseTo(0.9);
});

test.each([
  ["there is no such file", undefined],
  ["it is empty", ""],
  ["it says something else", "some avg10=0.00 avg60=0.00\n"],
])("disks: nothing is known where %s", (_what, text) => {
  const meter = new DiskMeter((path) => (path === HOST ? text : undefined), NONE, 0);
  expect([meter.sample(1_000), meter.sample(2_000, OWN)]).toEqual([undefined, undefined]);
});

test("property: it is a share, and none while all is one's own", async () => {
  const second = fc.record({ ms: fc.nat(1_100), read: fc.nat(9_999), written: fc.nat(9_999) });
  await fc.assert(
    fc.property(fc.array(fc.tuple(second, fc.boolean(), fc.nat(9_999))), (seconds) => {
      const host = makeHost();
      for (const [{ ms, ...moved }, idle, others] of seconds) {
        const all = { ...moved, read: moved.read + others };
        const share = host.second(ms, all, idle ? moved : undefined) ?? -1;
        expect(share).toBeGreaterThanOrEqual(0);
        expect(share).toBeLessThanOrEqual(1);
        if (idle && others === 0) expect(share).toBe(0);
      }
    }),
  );
});
