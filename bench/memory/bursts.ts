import type { Workflow } from "../peers/contender.ts";
import { spreadOf } from "../peers/figures.ts";
import { row, shown } from "../peers/report/markdown.ts";
import type { MeasuredWorker } from "./measured-worker.ts";

interface Burst {
  readonly title: string;
  readonly count: number;
  readonly workflow?: Workflow;
}

const BURSTS: readonly Burst[] = [
  { title: "3,000 tasks", count: 3_000 },
  { title: "300 workflows of 3 steps", count: 300, workflow: { shape: "steps", parts: 3 } },
  { title: "100 chains of 10 tasks", count: 100, workflow: { shape: "chain", parts: 10 } },
];

/** Gives two workers each burst in alternating order, and returns the table. */
export async function measureBursts(
  usual: MeasuredWorker,
  small: MeasuredWorker,
  rounds: number,
  signal: AbortSignal,
): Promise<string> {
  const head = [
    usual.contender.title,
    "highest [MiB]",
    "with a small heap",
    "CPU, small ÷ default",
  ];
  const rows = [head, ["---", "---:", "---:", "---:"]];
  for (const { title, count, workflow } of BURSTS) {
    const ratios: number[] = [];
    // The first round compiles the code, and is not counted.
    for (let round = 0; round <= rounds; round += 1) {
      const cpuMs = new Map<MeasuredWorker, number>();
      for (const worker of round % 2 === 0 ? [usual, small] : [small, usual]) {
        signal.throwIfAborted();
        cpuMs.set(worker, await worker.runBurst(count, workflow));
      }
      if (round > 0) ratios.push(Number(cpuMs.get(small)) / Number(cpuMs.get(usual)));
    }
    const { median, min, max } = spreadOf(ratios) ?? {};
    const ratio = `**${shown(median)}** (${shown(min)}–${shown(max)})`;
    rows.push([title, String(usual.highestPrivateMiB()), String(small.highestPrivateMiB()), ratio]);
  }
  return `${rows.map(row).join("\n")}\n`;
}
