import { execFile } from "node:child_process";
import { closeSync, fdatasyncSync, openSync, writeSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { availableParallelism, cpus, release, tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Refusal } from "../../scripts/setup.mjs";
import { latencyOf } from "./protocol.ts";

const SYNCS = 200;
const SYNC_BYTES = 4_096;
const GIB = 1024 ** 3;

/** What a reader must know of the machine. */
export interface Machine {
  readonly cpu: string;
  /** Those that the run may use, and all that the machine has. */
  readonly cores: number;
  readonly allCores: number;
  readonly memoryGib: number;
  readonly kernel: string;
  readonly node: string;
  /** 4 KiB appended and synchronized to the disk that the servers write to, in ms. */
  readonly syncP50: number;
  readonly syncP99: number;
  /** Processes ready to run in the last minute, when the run began: other work on the machine. */
  readonly load: number;
}

/** Describes this machine. */
export async function describeMachine(): Promise<Machine> {
  const load = await readFile("/proc/loadavg", "utf8").catch(() => "NaN");
  const sync = await timeSyncs();
  return {
    cpu: cpus()[0]?.model.trim() ?? "unknown",
    cores: availableParallelism(),
    allCores: cpus().length,
    memoryGib: Math.round(totalmem() / GIB),
    // What follows the version names who built it.
    kernel: release().replace(/-.*/, ""),
    node: process.versions.node,
    syncP50: sync.p50,
    syncP99: sync.p99,
    load: Number.parseFloat(load),
  };
}

/**
 * Pins all threads of this process to the first core that it may use. Every process that it starts
 * from then on inherits that, and so do their children.
 *
 * @throws Refusal without Linux or taskset.
 */
export async function pinToOneCore(): Promise<void> {
  if (process.platform !== "linux") {
    throw new Refusal(`--one-core needs Linux, but this is ${process.platform}. Leave it out.`);
  }
  const status = await readFile("/proc/self/status", "utf8");
  const core = /^Cpus_allowed_list:\s*(\d+)/m.exec(status)?.[1] ?? "0";
  try {
    await promisify(execFile)("taskset", ["-a", "-c", "-p", core, String(process.pid)]);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new Refusal(
      code === "ENOENT"
        ? "--one-core needs taskset, which is not in PATH; apt-get install util-linux"
        : `--one-core could not pin this process to core ${core}: ${message}`,
    );
  }
}

async function timeSyncs() {
  const directory = await mkdtemp(join(tmpdir(), "etask-bench-sync-"));
  const file = openSync(join(directory, "file"), "w");
  const bytes = Buffer.alloc(SYNC_BYTES, 1);
  const samples: number[] = [];
  for (let count = 0; count < SYNCS; count += 1) {
    const startedAt = performance.now();
    writeSync(file, bytes);
    fdatasyncSync(file);
    samples.push(performance.now() - startedAt);
  }
  closeSync(file);
  await rm(directory, { recursive: true, force: true });
  return latencyOf(samples);
}
