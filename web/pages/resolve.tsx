import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { messageOf, notice } from "../acting.ts";
import { REASON } from "../parts/confirm.tsx";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Draft, type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { confirmPlan, readPlan } from "../parts/retry-plan.tsx";
import { client } from "../state.ts";

/** A failed task, with its steps once they are loaded. */
interface ResolveProps {
  readonly of: TaskAnswer["task"];
  readonly steps: TreeAnswer["steps"] | undefined;
  readonly done: () => void;
}

/** Gives a failed task or step the result that the user has found out. */
export function Resolve({ of: { id, name, revision, parent }, steps = [], done }: ResolveProps) {
  const fields: readonly Field[] = [
    ...stepFields(steps),
    { name: "result", label: "Result (JSON)", type: JSON_VALUE, empty: "null if it has none" },
    REASON,
  ];
  const save = async (values: Values, draft: Draft) => {
    const input = { id, ...values, ifRevision: draft.revision };
    const what = values.step ?? name;
    const next = values.step || parent ? "the workflow continues" : "its handler does not run";
    const text = `It succeeds with your result, and ${next}.`;
    try {
      const plan = await readPlan("tasks.resolve", input);
      const question = { title: `Resolve ${what}?`, text, yes: "Resolve" };
      const consent = await confirmPlan(plan, question);
      if (!consent) return "It was not resolved.";
      await client.value.call("tasks.resolve", { ...input, ...consent });
      notice.value = { text: `Resolved ${what}.` };
      done();
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  };
  return (
    <FieldForm
      id="resolve"
      fields={fields}
      yes="Continue"
      save={save}
      revision={revision}
      isPinned
    />
  );
}

/** The choice among the steps that may have ended the workflow, if there are any. */
function stepFields(steps: TreeAnswer["steps"]): Field[] {
  const own = steps.filter(({ lost }) => !lost);
  const waits = own.filter(({ kind, state }) => kind === "signal" && state === "done").slice(-1);
  const names = [...waits, ...own.filter(({ state }) => state === "failed")].map(
    ({ name }) => name,
  );
  if (names.length === 0) return [];
  const empty = "The whole task";
  const choices = { ...Object.fromEntries(names.map((name) => [name, name])), "": empty };
  return [
    { name: "step", label: "Step to resolve", type: TEXT, value: names.at(-1), choices, empty },
  ];
}
