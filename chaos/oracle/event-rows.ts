/** The verdict on events and digests, by the checks of the simulation. */
import { checkDigests } from "../../sim/events/digest-check.ts";
import { checkEvents, type Judged } from "../../sim/events/event-check.ts";
import type { Note } from "../../sim/events/notes.ts";
import type { EventInvariant } from "../../sim/oracle/finding.ts";
import type { Row } from "./judge.ts";

/** Call it only if everything has ended. A store of an older layout has no notes, and no rows. */
export function eventRows(notes: readonly Note[], skewMs: number): Row[] {
  if (notes.length === 0) return [];
  const [events, digests] = [checkEvents(notes), checkDigests(notes, skewMs)];
  const row = (invariant: EventInvariant, title: string, judged: Judged, ...shown: string[]) => ({
    invariant,
    title,
    counts: shown.map((what) => `${judged.counts[what]} ${what}`).join(", "),
    findings: judged.findings.filter((finding) => finding.invariant === invariant),
  });
  return [
    row("F1", "a send has each effect", events, "confirmed sends", "sends with tx"),
    row("F2", "and none twice", events, "repeated sends", "interrupted sends", "rolled-back sends"),
    row("F3", "it spares later tasks", events, "signals of events", "cancels of events"),
    row("G1", "an item is in one list", digests, "confirmed items"),
    row("G2", "items keep their order", digests, "confirmed items"),
    row("G3", "lists are neither large nor early", digests, "full lists", "shorter lists"),
    row("G4", "a retry has the same items", digests, "retries of lists"),
  ];
}
