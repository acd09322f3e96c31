/** Compares the calls that agents have recorded with the tasks' limits, expiries and results. */
import type { Finding, Invariant } from "../../sim/oracle/finding.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { type Acceptance, acceptanceIn } from "../../src/task/nodes/acceptances.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { FORMATS_MAX } from "../actors/agents.ts";
import type { Call } from "../actors/calls.ts";
import type { Recorded } from "../recorder.ts";

/** The result of {@link checkAcceptances}. */
export interface AcceptanceVerdict {
  readonly findings: readonly Finding[];
  /** Numbers of recorded calls, of those with `atMostOnce`, and of results that agents stored. */
  readonly counts: { readonly accepted: number; readonly formats: number; readonly stored: number };
}

/** Checks the invariants A4 to A7. */
export function checkAcceptances(
  methods: readonly Call[],
  history: readonly Recorded[],
): AcceptanceVerdict {
  const findings: Finding[] = [];
  const specs = new Map<string, SpecRecord>();
  const formats = new Set<string>();
  const stored = new Set<string>();
  const counts = { accepted: 0, formats: 0 };
  const accept = (key: string, { id, record, revision }: Acceptance) => {
    const find = (invariant: Invariant, what: string) =>
      findings.push({ invariant, revision, subject: id, what });
    const spec = specs.get(id);
    counts.accepted += 1;
    if (stored.has(`${id} ${record.edition}`)) find("A5", "it is accepted after its result");
    if (record.begun === 1 && record.outcomes === 1 && record.at > (spec?.expiresAt ?? Infinity)) {
      find("A7", "it is accepted after its expiry");
    }
    if (spec?.name !== "format") return;
    counts.formats += 1;
    if (formats.add(key).size > FORMATS_MAX) find("A4", `it is accepted beside ${[...formats]}`);
  };
  const editions = new Map<string, number[]>();
  for (const { revision, events } of history) {
    for (const { key } of events) formats.delete(key);
    for (const event of events) {
      if (event.type !== "put") continue;
      const { id = "", part } = parseTaskKey(event.key) ?? {};
      if (part === "spec") specs.set(id, decodeSpec(event.entry.value));
      if (part === "spec") editions.set(id, [...(editions.get(id) ?? []), revision]);
      const found = acceptanceIn(event.entry);
      if (found?.record.end?.is === "result") stored.add(`${found.id} ${found.record.edition}`);
      if (found && !found.record.end) accept(event.key, found);
    }
  }
  // A manual retry writes the spec again.
  const begun = new Set<string>();
  for (const { id, fence } of methods.filter((call) => specs.get(call.id)?.name === "format")) {
    const run = `${id} ${editions.get(id)?.findLast((revision) => revision <= fence)}`;
    if (begun.has(run))
      findings.push({ invariant: "A6", revision: fence, subject: id, what: "it began twice" });
    begun.add(run);
  }
  return { findings, counts: { ...counts, stored: stored.size } };
}
