/**
 * For `npm test -- --coverage`: records which compiled modules' code each test file runs, and its
 * CPU time. scripts/coverage.mjs reads the records. Threads and child processes are not seen.
 */
import { writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { join } from "node:path";

let session: Session | undefined;

/** Begins the record of one test file. The returned function writes it into `folder`. */
export async function recordCoverage(folder: string): Promise<(file: string) => Promise<void>> {
  // Files share processes, and a second start would reset the counters of loaded modules.
  session ??= await startProfiler();
  const profiler = session;
  const before = process.cpuUsage();
  return async (file) => {
    const { user, system } = process.cpuUsage(before);
    const { result } = await profiler.post("Profiler.takePreciseCoverage");
    const scripts = result.filter(({ url }) => url.includes("/.cache/modules/"));
    const record = { file, cpuMs: (user + system) / 1_000, scripts };
    writeFileSync(join(folder, `${encodeURIComponent(file)}.json`), JSON.stringify(record));
  };
}

async function startProfiler(): Promise<Session> {
  const profiler = new Session();
  profiler.connect();
  await profiler.post("Profiler.enable");
  await profiler.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  return profiler;
}
