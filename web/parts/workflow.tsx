/** The steps of a task as a graph or as a timeline. */
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import type { Shown } from "../answers.ts";
import { shortId } from "../ids.ts";
import { StepDetails } from "../pages/step.tsx";
import { linkHere, linkToTask, route } from "../state.ts";
import { partOf } from "../steps.ts";
import { Answer } from "./basics.tsx";
import { Graph } from "./graph.tsx";
import { Timeline } from "./timeline.tsx";

const VIEWS = [
  [undefined, "Graph"],
  ["timeline", "Timeline"],
] as const;

/** The steps of a task; if it has none, those of its parent. */
export function Workflow({
  of: task,
  hasSteps,
  answer,
}: {
  readonly of: TaskAnswer["task"];
  readonly hasSteps: boolean;
  readonly answer: Shown<TreeAnswer>;
}) {
  const { parent } = task;
  const view = route.value.query.get("steps") ?? undefined;
  return (
    <section aria-labelledby="steps">
      <div class="heading">
        <h2 id="steps">
          {hasSteps ? "Steps" : "Steps of "}
          {!hasSteps && parent && <a href={linkToTask(parent)}>{shortId(parent)}</a>}
        </h2>
        <nav class="switch" aria-label="How to show the steps">
          {VIEWS.map(([each, name]) => (
            <a
              key={name}
              href={linkHere({ steps: each })}
              aria-current={each === view ? "true" : undefined}
            >
              {name}
            </a>
          ))}
        </nav>
      </div>
      <Answer
        of={answer}
        isEmpty={({ steps, unread }) => steps.length + unread.length === 0}
        empty="No step has ended yet."
      >
        {(tree) => (
          <>
            {tree.unread.length > 0 && (
              <p class="faint">Unread signals: {tree.unread.join(", ")}</p>
            )}
            {tree.loserContinues && (
              <p class="faint">
                A losing branch of <code>ctx.race([…])</code> was not stopped. Name the branches:{" "}
                <code>{"ctx.race({ one: () => … })"}</code>
              </p>
            )}
            {view === "timeline" ? <Timeline of={partOf(tree)} /> : <Graph of={partOf(tree)} />}
            {view === "timeline" && (
              <p class="faint">
                Hatched bars are sleeps and pauses, and thin lines are time in the queue.
              </p>
            )}
            <StepDetails task={task} tree={tree} />
            {tree.partial && (
              <p class="faint">Not all steps are shown. Open a step to see its own steps.</p>
            )}
          </>
        )}
      </Answer>
    </section>
  );
}
