/**
 * Steps in the order in which they started, from top to bottom; concurrent ones are side by side.
 * A step that a manual retry has run again stands among the steps of that run.
 */
import { byStart, stagesOf } from "../stages.ts";
import { linkToTask } from "../state.ts";
import { choosing, chosenStep, isHere, KIND_NAMES, keyOf, type Part, triesOf } from "../steps.ts";
import { Counts, NodesOf } from "./counts.tsx";
import { FoldButton, withFolds } from "./fold.tsx";
import { durationText, present } from "./time.tsx";

/** Draws the steps of a task. */
export function Graph({ of: { parts } }: { readonly of: Part }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users need the focus to scroll it.
    <section class="steps" aria-label="Graph" tabIndex={0}>
      <Stages of={withFolds(byStart(parts))} />
    </section>
  );
}

function Stages({ of: parts }: { readonly of: readonly Part[] }) {
  return (
    <ol class="stages">
      {stagesOf(parts).map((lanes) => {
        const [[first] = [], ...others] = lanes;
        if (!first) return null;
        if (others.length === 0) return <Step key={keyOf(first)} of={first} />;
        return (
          <li key={keyOf(first)} class="abreast">
            <p class="faint">{lanes.length} in parallel</p>
            <ul>
              {lanes.map((lane) => (
                <li key={lane[0] && keyOf(lane[0])}>
                  <Stages of={lane} />
                </li>
              ))}
            </ul>
          </li>
        );
      })}
    </ol>
  );
}

function Step({ of: part }: { readonly of: Part }) {
  const { name, kind, id, state, mark, error, many, parts, unread } = part;
  if (part.fold) {
    return (
      <li>
        <div class="step succeeded folded-steps">
          <p class="name">{name}</p>
          <FoldButton of={part} />
        </div>
      </li>
    );
  }
  return (
    <li>
      <div
        class={`step ${mark?.look ?? state}`}
        {...choosing(part)}
        aria-current={isHere(part) ? "true" : undefined}
      >
        <p class="name">
          {id === undefined ? name : <a href={linkToTask(id)}>{name}</a>}
          <NodesOf of={part} />
          {KIND_NAMES[kind] && <span class="faint">{KIND_NAMES[kind]}</span>}
        </p>
        <p>
          <StepState of={part} /> <Took of={part} /> <span class="faint">{triesOf(part)}</span>
        </p>
        {mark?.note && <p class="step-note">{mark.note}</p>}
        {unread.length > 0 && <p class="faint">unread signals: {unread.join(", ")}</p>}
        {many && <Counts of={many} examples={parts} />}
        {error && (
          <p class="why-not" title={error}>
            {error}
          </p>
        )}
      </div>
      {!many && parts.length > 0 && <Stages of={withFolds(byStart(parts))} />}
    </li>
  );
}

/** The state of a step, or what has become of it since. */
export function StepState({ of: { state, word, mark } }: { readonly of: Part }) {
  return <span class={`state ${mark?.look ?? state}`}>{mark?.word ?? word}</span>;
}

/** The duration of a step, or its time so far. */
export function Took({ of: { ref, from, to } }: { readonly of: Part }) {
  return (
    <button
      type="button"
      class="took"
      title="Show details"
      aria-expanded={chosenStep.value === ref}
    >
      {durationText(Math.max(0, (to ?? present()) - from))}
    </button>
  );
}
