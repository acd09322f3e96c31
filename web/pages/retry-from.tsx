import { useSignal } from "@preact/signals";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { confirmPlan, readPlan } from "../parts/retry-plan.tsx";
import { client, may, past } from "../state.ts";

/** Retries a workflow that has ended from one of its steps; a failed one is chosen at first. */
export function RetryFrom({
  of: { id, finishedAt, parent, revision },
  steps = [],
  only,
  done,
}: {
  readonly of: TaskAnswer["task"];
  readonly steps: TreeAnswer["steps"] | undefined;
  /** The step, if there is no choice. */
  readonly only?: string;
  readonly done?: () => void;
}) {
  const chosen = useSignal<string | undefined>(undefined);
  const own = steps.filter(({ lost, undoes }) => !lost && undoes === undefined);
  const from =
    only ?? chosen.value ?? (own.find(({ state }) => state === "failed") ?? own.at(-1))?.name;
  if (from === undefined) return <p class="faint">It has no step to retry from.</p>;
  if (!finishedAt || parent) return null;
  if (past.value !== undefined || !may("retry")) return null;
  const retry = async () => {
    const text = "This step runs again, and so does every step that started after it.";
    const input = { id, from, ifRevision: revision };
    try {
      const plan = await readPlan("tasks.retry", input);
      const consent = await confirmPlan(plan, { title: `Retry from ${from}?`, text, yes: "Retry" });
      if (!consent) return;
      await client.value.call("tasks.retry", { ...input, ...consent });
      notice.value = { text: `Retried from ${from}.` };
      done?.();
    } catch (error) {
      notice.value = { text: (error as Error).message, bad: true };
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
      <select aria-label="Step to retry from" value={from} onChange={choose}>
        {own.map(({ name }) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <button type="button" onClick={retry}>
        Retry from this step
      </button>
    </div>
  );
}
