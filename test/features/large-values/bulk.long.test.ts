import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { OPERATIONS } from "../../../src/app/operations/table.ts";
import { LOOPS } from "../../../src/beat/leader.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { extent } from "../../support/extent.ts";
import { OTHER_LOOPS, OTHER_OPERATIONS } from "./bulk-coverage.ts";

/** Their inputs fit neither the heap nor the buffers. */
const COUNT = extent(50, 100);
const HEAP_MIB = 256;
/** The program notices each rise by 96 MiB, so buffers never needed more than 256 MiB either. */
const BUFFERS_MIB = 160;
const TIMEOUT_MS = 900_000;

test(
  `large: every bulk operation and loop handles ${COUNT} tasks of 8 MiB with a heap of 256 MiB`,
  async () => {
    const directory = await mkdtemp(join(tmpdir(), "etask-bulk-"));
    onTestFinished(() => rm(directory, { recursive: true, force: true }));
    const [program, setup] = ["./bulk-program.ts", "./bulk-setup-program.ts"].map((file) =>
      compiledProgram(new URL(file, import.meta.url)),
    ) as [string, string];
    const flags = [
      `--max-old-space-size=${HEAP_MIB}`,
      "--expose-gc",
      "--no-concurrent-array-buffer-sweeping",
    ];
    const args = [...flags, program, `embedded:${directory}`, `${COUNT}`, setup];
    const { stdout } = await promisify(execFile)(process.execPath, args, {
      timeout: TIMEOUT_MS - 30_000,
      // Saves time: glibc would get each buffer from the kernel, and give it back.
      env: {
        ...process.env,
        MALLOC_MMAP_THRESHOLD_: "33554432",
        MALLOC_TRIM_THRESHOLD_: "536870912",
      },
    });
    const { handled, failures, buffersMax } = JSON.parse(stdout);

    const others = [OTHER_OPERATIONS, OTHER_LOOPS].flatMap((each) => Object.values(each).flat());
    const all = [...Object.keys(OPERATIONS), ...Object.keys(LOOPS)];
    expect(all).toEqual(expect.arrayContaining(others));
    const wanted = all.filter((name) => !others.includes(name));
    // A new operation or loop goes into bulk-program.ts, or with a reason into bulk-coverage.ts.
    expect(handled).toEqual(Object.fromEntries(wanted.map((name) => [name, COUNT])));
    expect(failures).toEqual([]);
    expect(buffersMax / 1_048_576).toBeLessThan(BUFFERS_MIB);
  },
  TIMEOUT_MS,
);
