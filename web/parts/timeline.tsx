/** Steps on a time axis: one row each, with a bar for each try, pause and time in the queue. */

import { computed } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { shortId } from "../ids.ts";
import { type Phase, phasesOf } from "../phases.ts";
import { linkToTask } from "../state.ts";
import { choosing, isHere, KIND_NAMES, keyOf, type Part, triesOf } from "../steps.ts";
import { AllOfMany, NodesOf } from "./counts.tsx";
import { FoldButton, withFolds } from "./fold.tsx";
import { StepState, Took } from "./graph.tsx";
import { clockText, durationText, present } from "./time.tsx";

const [SECOND, MINUTE, HOUR, DAY] = [1_000, 60_000, 3_600_000, 86_400_000];
const TICKS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[1, 2, 5, 10, 15, 30].map((count) => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000].map((count) => count * DAY),
];
const TICKS_MAX = 6;

/** The scale of the timeline. */
interface Axis {
  readonly from: number;
  readonly span: number;
  readonly tick: number;
}

/**
 * The axis from start to end. While something is active it ends at a tick, so that the bars keep
 * their places until the next one.
 */
function useAxis({ from, to }: Part): Axis {
  // There may be a thousand rows, so they are redrawn when the axis changes, not every second.
  const width = useMemo(() => computed(() => spanOf(from, to)), [from, to]);
  const span = width.value;
  return { from, span, tick: tickOf(span) };
}

function spanOf(from: number, to: number | undefined): number {
  const span = Math.max(1, (to ?? present()) - from);
  const tick = tickOf(span);
  return to === undefined ? Math.ceil(span / tick) * tick : span;
}

function tickOf(span: number): number {
  return TICKS.find((each) => span / each <= TICKS_MAX) ?? span;
}

interface Row {
  readonly part: Part;
  readonly depth: number;
  readonly key: string;
}

function rowsOf(part: Part, depth: number, above: string): readonly Row[] {
  const key = `${above}/${keyOf(part)}`;
  const below = withFolds(part.parts).flatMap((each) => rowsOf(each, depth + 1, key));
  return [{ part, depth, key }, ...below];
}

/** Draws a task with its steps. */
export function Timeline({ of: whole }: { readonly of: Part }) {
  const axis = useAxis(whole);
  // There would be no room for a label at the very end.
  const ticks = Array.from({ length: Math.ceil(axis.span / axis.tick - 0.3) }, (_, n) => n);
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users need the focus to scroll it.
    <section class="steps along" aria-label="Timeline" tabIndex={0}>
      <table style={{ "--tick": `${(100 * axis.tick) / axis.span}%` }}>
        <thead>
          <tr>
            <th scope="col">Step</th>
            <th scope="col">State</th>
            <th scope="col">Took</th>
            <th scope="col" class="axis">
              <span class="hidden">From {clockText(axis.from)} on</span>
              <div class="track" aria-hidden="true">
                {ticks.map((n) => (
                  <span key={n} style={{ left: `${(100 * n * axis.tick) / axis.span}%` }}>
                    {n === 0 ? "0" : durationText(n * axis.tick).replace(".0s", "s")}
                  </span>
                ))}
              </div>
            </th>
          </tr>
        </thead>
        <tbody>
          {rowsOf(whole, 0, "").map(({ key, part, depth }) => (
            <Line key={key} of={part} depth={depth} axis={axis} />
          ))}
        </tbody>
      </table>
    </section>
  );
}

function Line({
  of: part,
  depth,
  axis,
}: {
  readonly of: Part;
  readonly depth: number;
  readonly axis: Axis;
}) {
  const { name, kind, id, mark, from, error, many, fold } = part;
  return (
    <tr
      {...(!fold && choosing(part))}
      aria-current={depth > 0 && isHere(part) ? "true" : undefined}
    >
      <th scope="row" style={{ "--depth": depth }} title={`${name} ${part.nodes ?? ""}`.trim()}>
        {id === undefined ? name : <a href={linkToTask(id)}>{shortId(name)}</a>}
        <NodesOf of={part} />
        <span class="faint">
          {" "}
          {many ? <AllOfMany of={many} /> : !fold && (triesOf(part) || KIND_NAMES[kind])}
        </span>
      </th>
      <td class="is" title={mark?.note ?? error}>
        {fold ? <FoldButton of={part} /> : <StepState of={part} />}
      </td>
      <td class="number">{!fold && <Took of={part} />}</td>
      <td class="axis">
        <span class="hidden">started after {durationText(Math.max(0, from - axis.from))}</span>
        <div class={mark ? `track marked ${mark.look}` : "track"} aria-hidden="true">
          {phasesOf(part, present).map((phase) => (
            <Span key={`${phase.label} ${phase.from}`} of={phase} axis={axis} />
          ))}
        </div>
      </td>
    </tr>
  );
}

function Span({ of: phase, axis }: { readonly of: Phase; readonly axis: Axis }) {
  const { label, look, from, to, error } = phase;
  const ms = Math.max(0, (to ?? present()) - from);
  const share = (part: number) => `${Math.min(100, Math.max(0, (100 * part) / axis.span))}%`;
  return (
    <span
      class={look}
      title={`${label}: ${durationText(ms)} from ${clockText(from)}${error ? `\n${error}` : ""}`}
      style={{ left: share(from - axis.from), width: share(ms) }}
    />
  );
}
