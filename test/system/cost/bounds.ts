import type { Costs } from "./measure-costs.ts";

/**
 * What each step of a task may cost at most, see `measure-costs.ts`. These figures are the price
 * of a task on every store, whatever machine it runs on. The last three are what the program itself
 * needs (`measure-allocations.ts`), and leave 5 % of room for updates of Node.
 * Who raises one makes etask dearer for everybody, and says in the commit what is had for it; who
 * makes a step cheaper lowers its row. `npm run bench -- costs` prints what is measured.
 */
const AT_MOST = `
           commits  refused  operations  bytes  reads  entries  events  decoded  promises  allocated
enqueue      0.022        0           5    525      0        0       0        0      17.5      19000
enqueueMany  0.012        0           5    525      0        0       0        0       0.5      14000
work         0.123        0         9.4    455   0.11     1.02       1     1.02        53      57000
take         0.044        0         7.2    235   0.11     1.02       1        -         -          -
finish       0.108        0         2.2    222   0.11     1.02       1        -         -          -
await            0        0           0      0      0        0       3        -         -       2500
sweep        0.015        0         5.2    157  0.004    0.155       0        -         -          -
`;

/** Everything that costs more than it may, in words; empty when all is well. */
export function grown(costs: Costs): readonly string[] {
  const [head = [], ...rows] = AT_MOST.trim().split("\n").map(wordsOf);
  const bounds = new Map(rows.map(([step, ...figures]) => [step, figures.map(Number)]));
  return Object.entries(costs).flatMap(([step, counts]) =>
    Object.entries(counts).flatMap(([name, value]) => {
      const most = bounds.get(step)?.[head.indexOf(name)];
      if (most !== undefined && value <= most) return [];
      return [`${step}: ${name} are ${value} a task, and may be ${most} at most`];
    }),
  );
}

function wordsOf(line: string): string[] {
  return line.trim().split(/\s+/);
}
