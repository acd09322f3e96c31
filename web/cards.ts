/** Arranges the findings of the overview in cards, one for each incident. */
import { byIncident, type IncidentGroup } from "../src/base/collections/by-cause.ts";
import type { Concern, ConcernList } from "../src/client/index.ts";

/** From the worst to the mildest. */
export const SEVERITIES = ["critical", "high", "medium", "low"] as const;

/** Findings of one kind and cause. */
export type Alike = IncidentGroup<Concern>["alike"];

/** What one card shows. */
export interface Card extends IncidentGroup<Concern> {
  /** Stays the same while findings join and leave the card. */
  readonly id: string;
}

/** An older server sends no key. */
export function keyOf({ key, text }: Concern): string {
  return key ?? text;
}

/** One such finding names all affected queues or nodes, so its key changes when another joins. */
const GATHERING: readonly Concern["code"][] = [
  "no-worker",
  "agents-unreachable",
  "certificate-expired",
  "nodes-drained",
];

/** What a finding is recognized by when the overview is read again, the most exact first. */
function marksOf(concern: Concern): string[] {
  const { code } = concern;
  return GATHERING.includes(code) ? [keyOf(concern), `any ${code}`] : [keyOf(concern)];
}

/** The present state of a card's findings, wherever they are shown now. */
export function stillOpen({ alike }: Card, concerns: readonly Concern[]): Concern[] {
  const marks = new Set(alike.flatMap(marksOf));
  return concerns.filter((concern) => marksOf(concern).some((mark) => marks.has(mark)));
}

/**
 * The cards that explain other findings first, then the worst. A card keeps the id that the card of
 * one of its findings had `before`.
 */
export function cardsOf(concerns: readonly Concern[], before: readonly Card[] = []): Card[] {
  const explains = ({ consequences }: IncidentGroup<Concern>) => Number(consequences.length > 0);
  const kindOf = ({ code, cause }: Concern) => cause && `${code} ${cause}`;
  const groups = byIncident(concerns, keyOf, kindOf).sort(
    (a, b) => explains(b) - explains(a) || rankOf(a) - rankOf(b),
  );
  const idsBefore = new Map(
    before.flatMap(({ id, alike }) => alike.flatMap(marksOf).map((mark) => [mark, id])),
  );
  const taken = new Set<string>();
  return groups.map((group) => {
    const keys = group.alike.map(keyOf);
    const known = group.alike.flatMap(marksOf).flatMap((mark) => idsBefore.get(mark) ?? []);
    const candidates = [...known, ...keys];
    const id = candidates.find((each) => !taken.has(each)) ?? `apart ${keys[0]}`;
    taken.add(id);
    return { ...group, id };
  });
}

/** The index of a card's severity. A cause is as grave as the worst that follows from it. */
export function rankOf({ alike, consequences }: IncidentGroup<Concern>): number {
  const ranks = [...alike, ...consequences.flat()].map(({ level, severity }) =>
    SEVERITIES.indexOf(severity ?? (level === "error" ? "high" : "medium")),
  );
  return Math.min(...ranks);
}

/** A list that has the tasks of all these findings: it keeps the filters that they share. */
export function sharedList([first, ...others]: Alike): ConcernList | undefined {
  if (!first.list) return undefined;
  const shared = Object.entries(first.list).filter(([name, value]) =>
    others.every(({ list }) => list?.[name as keyof ConcernList] === value),
  );
  return Object.fromEntries(shared);
}
