/** Bytes as the kernel counts them, so that no proxy adds to the waits. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";

const SS_OPTIONS = { timeout: 30_000, maxBuffer: 64 * 1024 ** 2 };

/** The bytes that each open connection has received, by its local port. */
export type Traffic = ReadonlyMap<string, { readonly pid: number; readonly bytes: number }>;

/** The connections to a port of the loopback address. */
export async function readTraffic(port: number): Promise<Traffic> {
  const format = ["--tcp", "--info", "--numeric", "--processes", "--oneline"];
  const filter = ["state", "established", "dst", `127.0.0.1:${port}`];
  const { stdout } = await promisify(execFile)("ss", [...format, ...filter], SS_OPTIONS);
  const lines = stdout.matchAll(/:(\d+) .*pid=(\d+).* bytes_received:(\d+)/g);
  return new Map(
    [...lines].map(([, local = "", pid, bytes]) => [
      local,
      { pid: Number(pid), bytes: Number(bytes) },
    ]),
  );
}

/** What each connection that these processes have in `after` has received since `before`. */
export function receivedBy(
  pids: readonly number[],
  before: Traffic,
  after: Traffic,
): readonly number[] {
  const own = [...after].filter(([, { pid }]) => pids.includes(pid));
  return own.map(([local, { bytes }]) => bytes - (before.get(local)?.bytes ?? 0));
}
