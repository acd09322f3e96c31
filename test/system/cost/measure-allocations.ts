import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { compiledProgram } from "../../support/compiled-program.ts";

const PROGRAM = new URL("./allocations-program.ts", import.meta.url);
const NEW_SPACE_MIB = 512;
const FLAGS = [
  "--expose-gc",
  "--no-opt",
  `--min-semi-space-size=${NEW_SPACE_MIB}`,
  `--max-semi-space-size=${NEW_SPACE_MIB}`,
];

/** What a step costs the process, for each task. */
export interface Allocations {
  /** Records that it decodes. */
  readonly decoded: number;
  /** Promises that it creates, including those that Node creates for an `await`. */
  readonly promises: number;
  /** Bytes of the heap, including garbage. For a handle that waits, the bytes that it keeps. */
  readonly allocated: number;
}

type BySteps = Readonly<Record<string, Partial<Allocations>>>;

/** The {@link Allocations} of those steps for which `allocations-program.ts` measures any. */
export async function measureAllocations(): Promise<BySteps> {
  const args = [...FLAGS, compiledProgram(PROGRAM)];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  const { bytes, counts } = JSON.parse(stdout) as Record<"bytes" | "counts", BySteps>;
  const steps = Object.keys(bytes).map((step) => [step, { ...counts[step], ...bytes[step] }]);
  return Object.fromEntries(steps);
}
