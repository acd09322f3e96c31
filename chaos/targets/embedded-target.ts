import { execFile } from "node:child_process";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { openStore } from "../../src/store/open-store.ts";
import { canMeddle, type DiskUser, diskFaults } from "./disk-faults.ts";
import type { Fault, FaultWorld, Target } from "./target.ts";

const run = promisify(execFile);

/** A store in a directory that all processes of a run share. */
export async function embeddedTarget(directory: string): Promise<Target> {
  const home = join(directory, "store");
  const file = join(home, "etask.mdb");
  const url = `embedded:${home}`;
  const [meddling, limiting] = await Promise.all([canMeddle(), canLimit()]);
  const pick = async ({ chance, actors }: FaultWorld): Promise<DiskUser> => {
    const actor = chance.pick(actors.filter(({ alive }) => alive));
    const { name, pid } = actor;
    return { what: name, pid, files: [file], recover: () => actor.restart() };
  };
  return {
    title: "embedded store",
    urlFor: async () => url,
    openDirect: () => openStore(url),
    injectors: [[...(meddling ? diskFaults(pick) : []), ...(limiting ? [noSpace(file)] : [])]],
    leftOut: [
      ...(meddling ? [] : ["slow and failing disks (no strace, or no permission to trace)"]),
      ...(limiting ? [] : ["a full disk (no prlimit)"]),
    ],
    maintain: async () => {},
    leases: async () => [],
    [Symbol.asyncDispose]: async () => {},
  };
}

/** The store's file cannot grow any more, for all processes running now. */
function noSpace(file: string): Fault {
  return {
    kind: "no room left",
    begin: async ({ actors }) => {
      const { size } = await stat(file);
      const pids = actors.filter(({ alive }) => alive).map(({ pid }) => pid);
      await limitFiles(pids, String(size));
      return { what: `beyond ${size} bytes`, heal: () => limitFiles(pids, "unlimited") };
    },
  };
}

/** Limits the size of files; processes that have ended are ignored. */
async function limitFiles(pids: readonly number[], bytes: string): Promise<void> {
  await Promise.allSettled(
    pids.map((pid) => run("prlimit", ["--pid", String(pid), `--fsize=${bytes}:`])),
  );
}

async function canLimit(): Promise<boolean> {
  return run("prlimit", ["--pid", String(process.pid), "--fsize=unlimited:"]).then(
    () => true,
    () => false,
  );
}
