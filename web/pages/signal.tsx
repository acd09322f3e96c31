import { useRef } from "preact/hooks";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import type { SIGNAL_PREFIX } from "../../src/task/steps/callback-token.ts";
import { notice } from "../acting.ts";
import { isUnconfirmed, sendOnce } from "../acting-in-forms.ts";
import { shortId } from "../ids.ts";
import { confirm } from "../parts/confirm.tsx";
import { JSON_VALUE, TEXT } from "../parts/field-types.ts";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { client, linkTo } from "../state.ts";

type Steps = TreeAnswer["steps"];

const CHILDREN_SHOWN_MAX = 10;
/** A copy, because its module needs Node. */
const OF_CALLBACK: typeof SIGNAL_PREFIX = "etask.callback:";

/** A child task that waits for a signal. Without `signal`, its steps are not known. */
interface WaitingChild {
  readonly id: string;
  readonly signal?: string;
}

function openWaits(steps: Steps): Steps {
  return steps.filter(({ kind, state, lost }) => kind === "signal" && state === "open" && !lost);
}

function isCallback({ signal }: Steps[number]): boolean {
  return signal?.startsWith(OF_CALLBACK) === true;
}

function awaitedIn(steps: Steps): string[] {
  return openWaits(steps).flatMap((wait) => (isCallback(wait) ? [] : (wait.signal ?? [])));
}

/** Asks before a signal is sent that the workflow does not wait for. */
async function mayBeEarly(signal: string, awaited: readonly string[], hasChildren: boolean) {
  const text = [
    awaited.length > 0 && `It waits for ${[...new Set(awaited)].join(", ")}.`,
    hasChildren && "A signal does not reach its children.",
    "The signal is kept, and counts if this workflow waits for it later.",
  ];
  const title = `This workflow does not wait for ${signal}`;
  const question = { title, text: text.filter(Boolean).join(" "), yes: "Send anyway" };
  return (await confirm({ ...question, no: "Don’t send", isDangerous: true })) !== undefined;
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
    const [name, content] = [String(signal), { id, signal, value }];
    // The wait may have ended through the very signal whose answer was lost.
    if (!awaited.includes(name) && !isUnconfirmed(content)) {
      const child = children.find((each) => each.signal === name);
      if (child) {
        return `Nothing was sent: ${shortId(child.id)} waits for ${name}, and this task does not.`;
      }
      if (!(await mayBeEarly(name, awaited, children.length > 0))) return "It was not sent.";
    }
    return sendOnce(content, async (signalId) => {
      await client.value.call("tasks.signal", { ...content, signalId });
      notice.value = { text: `Signal ${name} sent.` };
      done();
    });
  };
  return (
    <>
      {openWaits(steps)
        .filter(isCallback)
        .map(({ name }) => (
          <p key={name} class="note">
            No signal completes its callback {name}. Only a call with the callback’s token does.
          </p>
        ))}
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
