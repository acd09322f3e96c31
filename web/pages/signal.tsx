import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { client } from "../state.ts";

/** Sends a signal to a workflow that has not ended; the one that it waits for is filled in. */
export function SendSignal({
  to: { id },
  steps = [],
  done,
}: {
  readonly to: TaskAnswer["task"];
  readonly steps: TreeAnswer["steps"] | undefined;
  readonly done: () => void;
}) {
  const awaited = steps.find(
    ({ kind, state, lost }) => kind === "signal" && state === "open" && !lost,
  );
  const fields: readonly Field[] = [
    { name: "signal", label: "Signal", type: TEXT, value: awaited?.signal },
    { name: "value", label: "Value (JSON)", type: JSON_VALUE, empty: "none" },
  ];
  const save = async ({ signal, value }: Values) => {
    try {
      await client.value.call("tasks.signal", { id, signal, value });
      notice.value = { text: `Signal ${signal} sent.` };
      done();
      return undefined;
    } catch (error) {
      return (error as Error).message;
    }
  };
  return <FieldForm id="signal" fields={fields} yes="Send" save={save} />;
}
