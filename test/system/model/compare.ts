/** Finds the differences between what the model predicts and what the engine has done. */

import { type Line, REPEATED } from "./interpret.ts";

const keyOf = ({ round, id, what, detail }: Line) =>
  `${round > 0 ? "after the retry: " : ""}${id} ${what} ${detail}`.trim();

export function lineText(line: Line): string {
  return `${line.at}${line.slack ? `..${line.at + line.slack}` : ""} ms: ${keyOf(line)}`;
}

/** The functions that were running when the worker died, or whose end it was about to record. */
function runningAt(engine: readonly Line[], time: number): Set<string> {
  const count = (id: string, what: string, before: number) =>
    engine.filter((line) => line.id === id && line.what === what && line.at < before).length;
  const ids = engine.map(({ id }) => id).filter((id) => id.startsWith("f"));
  return new Set(ids.filter((id) => count(id, "start", time + 1) > count(id, "end", time)));
}

/**
 * Each line of the model must be there once, within its slack, and no other. What the handler
 * notes may be there once for each replay, and must be the same each time (rule 1), unless
 * the model sees it at another time after a deploy.
 */
export function compare(
  model: readonly Line[],
  engine: readonly Line[],
  { timed, crashAt }: { readonly timed: boolean; readonly crashAt?: number | undefined },
): string[] {
  const repeats = crashAt === undefined || timed ? new Set() : runningAt(engine, crashAt);
  const aborted = new Set(model.filter(({ what }) => what === "abort").map(({ id }) => id));
  const differences: string[] = [];
  for (const key of new Set([...model, ...engine].map(keyOf))) {
    const expected = model.filter((line) => keyOf(line) === key);
    const found = engine.filter((line) => keyOf(line) === key);
    const { id, what } = (expected[0] ?? found[0]) as Line;
    const replayed = REPEATED.includes(what);
    const disturbed = repeats.has(id) && what !== "saw";
    // After a crash nobody is left to finish a function that had been told to stop.
    const mayLack = disturbed && aborted.has(id);
    for (const line of mayLack && (!replayed || what === "reuse")
      ? []
      : expected.slice(found.length)) {
      differences.push(`only in the model: ${lineText(line)}`);
    }
    const most = replayed ? Number.POSITIVE_INFINITY : expected.length + (disturbed ? 1 : 0);
    for (const line of found.slice(expected.length === 0 ? 0 : most)) {
      differences.push(`only in the engine: ${lineText(line)}`);
    }
    if (!timed) continue;
    const seenAs = (line: Line) => expected.findLast(({ at }) => at <= line.at) ?? expected[0];
    for (const [index, line] of found.entries()) {
      const due = what === "saw" ? seenAs(line) : expected[replayed ? 0 : index];
      const first = found.find((each) => seenAs(each) === due);
      if (due === undefined || (replayed && what !== "saw" && index > 0)) continue;
      if (line.at < due.at || line.at > due.at + (due.slack ?? 0)) {
        differences.push(`at ${line.at} ms in the engine: ${lineText(due)}`);
      } else if (what === "saw" && crashAt === undefined && line.at !== first?.at) {
        differences.push(`another ctx.now() in a replay: ${lineText(line)}`);
      }
    }
  }
  return [...new Set(differences)];
}
