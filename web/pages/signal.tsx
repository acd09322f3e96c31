import { useRef } from "preact/hooks";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { shortId } from "../ids.ts";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { client, linkTo } from "../state.ts";

type Steps = TreeAnswer["steps"];

const CHILDREN_SHOWN_MAX = 10;

/** A child task that waits for a signal. Without `signal`, its steps are not known. */
interface WaitingChild {
  readonly id: string;
  readonly signal?: string;
}

function awaitedIn(steps: Steps): string[] {
  return steps.flatMap(({ kind, state, lost, signal }) =>
    kind === "signal" && state === "open" && !lost && signal ? [signal] : [],
  );
}

function waitingBelow(steps: Steps): WaitingChild[] {
  return steps
    .flatMap(({ tasks }) => tasks)
    .flatMap(({ task: { id, finishedAt, asleep, awake }, steps: own }) => {
      if (finishedAt) return [];
      if (own.length === 0) return asleep || awake ? [{ id }] : [];
      return [...awaitedIn(own).map((signal) => ({ id, signal })), ...waitingBelow(own)];
    });
}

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
  const awaited = awaitedIn(steps);
  const children = waitingBelow(steps);
  // The workflow may move on to another signal, for which the user's value is not meant.
  const first = useRef<string | undefined>(undefined);
  first.current ??= awaited[0];
  const fields: readonly Field[] = [
    { name: "signal", label: "Signal", type: TEXT, value: first.current },
    { name: "value", label: "Value (JSON)", type: JSON_VALUE, empty: "none" },
  ];
  const save = async ({ signal, value }: Values) => {
    const child = children.find((each) => each.signal === signal);
    if (child && !awaited.includes(String(signal))) {
      return `Nothing was sent: ${shortId(child.id)} waits for ${signal}, and this task does not.`;
    }
    try {
      await client.value.call("tasks.signal", { id, signal, value });
      notice.value = { text: `Signal ${signal} sent.` };
      done();
      return undefined;
    } catch (error) {
      return (error as Error).message;
    }
  };
  return (
    <>
      {children.slice(0, CHILDREN_SHOWN_MAX).map(({ id, signal }) => (
        <p key={`${id} ${signal}`} class="note">
          Its child {shortId(id)} {signal ? `waits for ${signal}` : "may wait for a signal"}.{" "}
          <a href={linkTo("task", id, { form: "signal" })}>Send it there</a>
        </p>
      ))}
      <FieldForm id="signal" fields={fields} yes="Send" save={save}>
        {({ signal }) =>
          signal !== undefined &&
          signal === first.current &&
          !awaited.includes(first.current) &&
          `The workflow no longer waits for ${signal}.`
        }
      </FieldForm>
    </>
  );
}
