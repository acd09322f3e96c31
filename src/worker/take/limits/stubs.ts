/**
 * A stub stands for a waiting task of which only the key was read. The key has the task's position,
 * and the names and keys of its limits. Their kinds are those of the tasks that were read under the
 * same names. That is enough to give a line its turn, or to let it wait for a permit. A stub is
 * never taken: `stub-reader.ts` replaces it first.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Entry } from "../../../store/store.ts";
import { limitKeysOfLine } from "../../../task/keys/limit-keys.ts";
import { parseReadyKey } from "../../../task/keys/ready-keys.ts";
import { openLimits } from "../../../task/records/index-entries.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { readReady } from "../read-ready.ts";

/** What stubs copy from a task whose limits have the same names. */
export interface StubTemplate {
  readonly name: string;
  readonly limits: readonly LimitRecord[];
}

/** Whether only the key of this task was read. */
export function isStub({ bytes }: ReadyEntry): boolean {
  return bytes === 0;
}

/**
 * The template of these entries; `undefined` if their limits differ in kind or have no keys. Tasks
 * with costs have none either, because each one's cost decides whether it can start.
 */
export function templateOf(entries: readonly Entry[]): StubTemplate | undefined {
  const tasks = entries
    .flatMap((entry) => readReady(entry) ?? [])
    .map(({ record }) => ({ name: record.name, limits: openLimits(record, record) }));
  const template = tasks.find(({ limits }) => limits.some(({ key }) => key !== undefined));
  const matches = ({ kind, cost }: LimitRecord, at: number) =>
    cost === undefined && kind === template?.limits[at]?.kind;
  return tasks.every(({ limits }) => limits.every(matches)) ? template : undefined;
}

/** The stubs for entries of one line; `undefined` if their keys do not fit the template. */
export function stubsOf(
  entries: readonly Entry[],
  template: StubTemplate,
): readonly ReadyEntry[] | undefined {
  const keys = limitKeysOfLine(entries[0]?.key ?? "");
  if (!keys || template.limits.some(({ key }, at) => !key !== !keys[at])) return undefined;
  const limits = template.limits.map((limit, at) => {
    const key = keys[at];
    return key ? { ...limit, key } : limit;
  });
  const record = { id: "", name: template.name, limits };
  const stubs: ReadyEntry[] = [];
  for (const { key, modRevision } of entries) {
    const position = parseReadyKey(key);
    if (!position) return undefined;
    stubs.push({ key, modRevision, record, position, bytes: 0 });
  }
  return stubs;
}
