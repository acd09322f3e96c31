import { useSignal } from "@preact/signals";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { messageOf, notice, waitsForForm, working } from "../acting.ts";
import { confirmPlan, readPlan } from "../parts/retry-plan.tsx";
import { client, may, past } from "../state.ts";

/**
 * Retries a workflow that has ended from one of its steps. Only the step whose failure has ended it
 * is chosen at first: the workflow may have made up for another failure.
 */
export function RetryFrom({
  of: { id, finishedAt, parent, revision },
  steps = [],
  failedAt = "",
  only,
  done,
}: {
  readonly of: TaskAnswer["task"];
  readonly steps: TreeAnswer["steps"] | undefined;
  /** The path of the step that has ended the workflow, as in `order › ship`. */
  readonly failedAt?: string | undefined;
  /** The step, if there is no choice. */
  readonly only?: string;
  readonly done?: () => void;
}) {
  const chosen = useSignal<string | undefined>(undefined);
  const own = steps.filter(({ lost, undoes }) => !lost && undoes === undefined);
  const cause = own.find(({ name }) => `${failedAt} › `.startsWith(`${name} › `));
  const from = only ?? chosen.value ?? cause?.name;
  if (own.length === 0 && only === undefined)
    return <p class="faint">It has no step to retry from.</p>;
  if (!finishedAt || parent) return null;
  if (past.value !== undefined || !may("retry")) return null;
  const retry = async () => {
    if (only !== undefined && waitsForForm([{ id }])) return;
    const text = "This step runs again, and so does every step that started after it.";
    const input = { id, from, ifRevision: revision };
    try {
      const plan = await readPlan("tasks.retry", input);
      const consent = await confirmPlan(plan, { title: `Retry from ${from}?`, text, yes: "Retry" });
      if (!consent) return;
      await working(client.value.call("tasks.retry", { ...input, ...consent }));
      notice.value = { text: `Retried from ${from}.` };
      done?.();
    } catch (error) {
      notice.value = { text: messageOf(error), bad: true };
    }
  };
  if (only !== undefined) {
    if (!own.some(({ name }) => name === only)) return null;
    return (
      <button type="button" onClick={retry}>
        Retry from {only}
      </button>
    );
  }
  const choose = ({ currentTarget }: { readonly currentTarget: HTMLSelectElement }) => {
    chosen.value = currentTarget.value;
  };
  return (
    <div class="actions">
      <select aria-label="Step to retry from" value={from ?? ""} onChange={choose}>
        {from === undefined && <option value="">Choose a step</option>}
        {own.map(({ name }) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <button type="button" disabled={from === undefined} onClick={retry}>
        Retry from this step
      </button>
    </div>
  );
}
