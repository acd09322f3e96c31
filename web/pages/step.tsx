/** The details of the step that was clicked. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { ask } from "../answers.ts";
import { shortId } from "../ids.ts";
import { NodesOf } from "../parts/counts.tsx";
import { download } from "../parts/download.ts";
import { StepState } from "../parts/graph.tsx";
import { Json } from "../parts/json.tsx";
import { clockText, durationText, present } from "../parts/time.tsx";
import { phasesOf } from "../phases.ts";
import { may } from "../state.ts";
import { chosenStep, type Part, partOf } from "../steps.ts";
import { RetryFrom } from "./retry-from.tsx";

const SHOWN_LENGTH_MAX = 65_536;

/** The parts from `part` down to the chosen one; none if that is not among them. */
function pathIn(part: Part): readonly Part[] {
  if (part.ref === chosenStep.value) return [part];
  const below = part.parts.map(pathIn).find((path) => path.length > 0);
  return below ? [part, ...below] : [];
}

/** Its times, its payloads, and a retry from the step of `task` that it is or belongs to. */
export function StepDetails({
  task,
  tree,
}: {
  readonly task: TaskAnswer["task"];
  readonly tree: TreeAnswer;
}) {
  const path = pathIn(partOf(tree));
  const part = path.at(-1);
  const box = useRef<HTMLElement>(null);
  useEffect(() => box.current?.focus(), [part?.ref]);
  if (!part) return null;
  const close = () => {
    document.querySelector<HTMLElement>(".took[aria-expanded=true]")?.focus();
    chosenStep.value = undefined;
  };
  return (
    <section class="step-details" aria-label="Step details" tabIndex={-1} ref={box}>
      <div class="heading">
        <h3>
          {shortId(part.name)}
          <NodesOf of={part} />
        </h3>
        <button type="button" onClick={close}>
          Close
        </button>
      </div>
      {part.mark && (
        <p>
          <StepState of={part} /> {part.mark.note}
        </p>
      )}
      <ol class="attempts">
        {phasesOf(part, present).map(({ label, from, to, error }) => (
          <li key={`${label} ${from}`}>
            <span class="faint">{clockText(from)}</span>
            <span class="outcome">{label}</span>
            <span>{durationText(Math.max(0, (to ?? present()) - from))}</span>
            {error && <span class="bad">{error}</span>}
          </li>
        ))}
      </ol>
      {part.tries.length === 0 && part.error && <p class="bad">{part.error}</p>}
      <Payloads key={`${part.ref} ${part.to} ${part.state}`} of={part} owner={path.at(-2)?.id} />
      {path[1] && <RetryFrom of={task} steps={tree.steps} only={path[1].name} />}
    </section>
  );
}

function Payloads({
  of: { id, name, kind, state, to },
  owner,
}: {
  readonly of: Part;
  readonly owner: string | undefined;
}) {
  if (kind === "time" || kind === "tasks") return null;
  if (!may("payloads")) return <p class="faint">Its data is hidden from you.</p>;
  if (id !== undefined) {
    return (
      <div class="columns">
        <Value title="Input" read={() => ask("payload", { id, part: "input" })} />
        <Value title="Result" read={() => ask("payload", { id, part: "result" })} />
      </div>
    );
  }
  if (state !== "succeeded" || owner === undefined || to === undefined) return null;
  const read = () => ask("step", { id: owner, name, endedAt: to });
  return <Value title={kind === "signal" ? "Signal" : "Result"} read={read} />;
}

function Value({
  title,
  read,
}: {
  readonly title: string;
  readonly read: () => Promise<{ readonly value: unknown }>;
}) {
  const [{ value, note = "None" }, show] = useState<{ value?: unknown; note?: string }>({
    note: "Loading…",
  });
  useEffect(() => void read().then(show, (error: Error) => show({ note: error.message })), []);
  const isLarge = JSON.stringify(value ?? null).length > SHOWN_LENGTH_MAX;
  return (
    <div>
      <h4>{title}</h4>
      {value === undefined ? <p class="faint">{note}</p> : !isLarge && <Json value={value} />}
      {isLarge && (
        <p>
          It is too large to show here.{" "}
          <button type="button" onClick={() => download(title.toLowerCase(), value)}>
            Download
          </button>
        </p>
      )}
    </div>
  );
}
