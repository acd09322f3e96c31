import type { Costs } from "./measure-costs.ts";

/**
 * What each step of a task may cost at most, see `measure-costs.ts`. These figures are the price
 * of a task on every store, whatever machine it runs on. The second table is what the program
 * itself needs (`measure-allocations.ts`), and leaves 5 % of room for updates of Node.
 * Who raises one makes etask dearer for everybody, and says in the commit what is had for it; who
 * makes a step cheaper lowers its row. `npm run bench -- costs` prints what is measured.
 */
const AT_MOST = `
             commits  refused  operations  bytes  indexed  lanes  reads  entries  events
enqueue        0.022        0       5.001    525        0  0.001      0        0       0
enqueueMany    0.012        0       5.001    525        0  0.001      0        0       0
work           0.123        0        9.42    495    0.076  0.001   0.11     1.02       1
take           0.045        0         7.2    235        0      0   0.11     1.02       1
finish         0.108        0        2.28    265    0.076  0.001   0.11     1.02       1
backlog         0.05        0         9.2    482     0.04  0.001   0.11     1.02       1
backlog20       0.05        0        9.22    490     0.04   0.02   0.11     1.02       1
await              0        0           0      0        0      0      0        0       3
sweep          0.015        0        5.23    161        0      0  0.016    0.165       0

             decoded  promises  allocated
enqueue            0      19.1      20400
enqueueMany        0       0.5      14600
work            1.02        53      57000
await              -         -       2500
`;

/** Everything that costs more than it may, in words; empty when all is well. */
export function grown(costs: Costs): readonly string[] {
  const bounds = new Map(AT_MOST.trim().split("\n\n").flatMap(boundsOf));
  return Object.entries(costs).flatMap(([step, counts]) =>
    Object.entries(counts).flatMap(([name, value]) => {
      const most = bounds.get(`${step} ${name}`);
      if (most !== undefined && value <= most) return [];
      return [`${step}: ${name} are ${value} a task, and may be ${most} at most`];
    }),
  );
}

function boundsOf(table: string): [string, number][] {
  const [head = [], ...rows] = table.split("\n").map(wordsOf);
  return rows.flatMap(([step, ...figures]) =>
    head.map((name, index): [string, number] => [`${step} ${name}`, Number(figures[index])]),
  );
}

function wordsOf(line: string): string[] {
  return line.trim().split(/\s+/);
}
