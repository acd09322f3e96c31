/** Tells workers apart that have the same name, which by default is that of their host. */
import { firstFew } from "../src/base/text/first-few.ts";
import type { WorkerRow } from "../src/client/index.ts";

type Named = Pick<WorkerRow, "id" | "name" | "pid" | "queues">;

const ID_END = 6;

/** What may differ between workers, in the order in which it helps people. */
const TRAITS: readonly ((worker: Named) => string)[] = [
  ({ pid }) => String(pid),
  ({ queues }) => (queues.length > 0 ? `(${firstFew(queues)})` : ""),
  ({ id }) => `#${id.slice(-ID_END)}`,
];

/** A worker's name, followed by as much as it takes to differ from all other `workers`. */
export function nameAmong(workers: readonly Named[], worker: Named): string {
  const words = [worker.name];
  let alike = workers.filter(({ name }) => name === worker.name);
  for (const trait of TRAITS) {
    const same = alike.filter((other) => trait(other) === trait(worker));
    if (same.length < alike.length) words.push(trait(worker));
    alike = same;
  }
  return words.filter(Boolean).join(" ");
}
