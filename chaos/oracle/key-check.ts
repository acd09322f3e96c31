/** N3: a piece of work has one idempotency key, whichever release runs it, and no other has it. */
import type { KeyUse } from "../actors/reruns/workflows.ts";
import type { ChaosFinding } from "./finding.ts";
import type { Taken } from "./rerun-check.ts";

/** What {@link checkKeys} has found. */
export interface KeyVerdict {
  readonly findings: readonly ChaosFinding[];
  readonly pieces: number;
  /** Pieces of work that two releases have tried. */
  readonly shared: number;
}

/** `attempts` has the attempts of the history, by `id@fence`. */
export function checkKeys(
  uses: readonly KeyUse[],
  attempts: ReadonlyMap<string, Taken>,
): KeyVerdict {
  const findings: ChaosFinding[] = [];
  const byPiece = new Map<string, KeyUse[]>();
  const byKey = new Map<string, { readonly work: string; readonly use: KeyUse }>();
  for (const use of uses) {
    const taken = attempts.get(`${use.id}@${use.fence}`);
    if (!taken) continue;
    const { spec, createdAt, inputs } = taken;
    const find = (what: string, { id, fence, release }: KeyUse) => {
      const text = `${use.step ?? "it"} ${what} in ${id} (fence ${fence}, ${release})`;
      findings.push({ invariant: "N3", revision: use.fence, subject: use.id, what: text });
    };
    const step = use.step === undefined ? [] : [use.step, spec.round ?? 1, spec.forgot?.[use.step]];
    const piece = JSON.stringify([use.id, createdAt, inputs, step]);
    const earlier = byPiece.get(piece) ?? [];
    byPiece.set(piece, [...earlier, use]);
    const other = earlier.find(({ key }) => key !== use.key);
    if (other) find(`has another key in ${use.release} than`, other);
    const first = byKey.get(use.key) ?? { work: piece, use };
    byKey.set(use.key, first);
    if (first.work !== piece) find("has the key of other work", first.use);
  }
  const releases = [...byPiece.values()].map((all) => new Set(all.map(({ release }) => release)));
  return { findings, pieces: byPiece.size, shared: releases.filter(({ size }) => size > 1).length };
}
