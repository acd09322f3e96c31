/**
 * Disks that are slow, fail to sync, or are full, from the point of view of one program: `strace`
 * answers its system calls instead of the kernel.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import type { Fault, FaultWorld } from "./target.ts";

const run = promisify(execFile);
const DELAYS_MS = [50, 300, 1_500];
const DETACH_MS_MAX = 5_000;
const SYNCS = "fdatasync,fsync,msync";
const WRITES = "write,pwrite64,writev,pwritev,fallocate,ftruncate";

/** A program with its data files. */
export interface DiskUser {
  readonly what: string;
  readonly pid: number;
  readonly files: readonly string[];
  /** What its operator does after the disk was repaired. */
  recover(): Promise<void>;
}

/** Disk faults of one of several programs. */
export function diskFaults(pick: (world: FaultWorld) => Promise<DiskUser>): Fault[] {
  const failing = (kind: string, calls: string, error: string): Fault => ({
    kind,
    begin: async (world) => {
      const user = await pick(world);
      const tracer = meddle(user, calls, `error=${error}`);
      const heal = async () => {
        await detach(tracer);
        await user.recover();
      };
      return { what: user.what, heal };
    },
  });
  return [
    {
      kind: "disk slow",
      begin: async (world) => {
        const user = await pick(world);
        const ms = world.chance.pick(DELAYS_MS);
        const tracer = meddle(user, SYNCS, `delay_enter=${ms * 1_000}`);
        return { what: `${user.what}, ${ms} ms a sync`, heal: () => detach(tracer) };
      },
    },
    failing("disk failing", SYNCS, "EIO"),
    failing("disk full", WRITES, "ENOSPC"),
  ];
}

/** Whether this machine permits tracing running programs. */
export async function canMeddle(): Promise<boolean> {
  const sleeper = spawn("sleep", ["1"], { stdio: "ignore" });
  const args = ["-qq", "-e", "trace=fsync", "-o", "/dev/null", "-p", String(sleeper.pid)];
  return run("strace", args).then(
    () => true,
    () => false,
  );
}

function meddle({ pid, files }: DiskUser, calls: string, how: string): ChildProcess {
  const paths = files.flatMap((file) => ["-P", file]);
  const what = ["-e", `trace=${calls}`, "-e", `inject=${calls}:${how}`, ...paths];
  const args = ["-f", "-qq", ...what, "-o", "/dev/null", "-p", String(pid)];
  return spawn("strace", args, { stdio: "ignore" });
}

/** The tracer detaches when it is told to end; the traced program continues. */
async function detach(tracer: ChildProcess): Promise<void> {
  if (tracer.exitCode !== null || tracer.signalCode !== null) return;
  const ended = once(tracer, "exit");
  tracer.kill("SIGINT");
  const timer = setTimeout(() => tracer.kill("SIGKILL"), DETACH_MS_MAX);
  await ended;
  clearTimeout(timer);
}
