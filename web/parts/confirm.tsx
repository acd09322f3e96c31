/** Asks for confirmation before an action that affects much or cannot be undone. */
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { route } from "../state.ts";
import { TEXT } from "./field-types.ts";
import { type Field, FieldForm, type Values } from "./fields.tsx";

interface Question {
  readonly title: string;
  readonly text: string;
  /** Shown below the text. */
  readonly details?: ComponentChildren;
  readonly caution?: string | undefined;
  /** The cautions that `details` shows, which need no repetition. */
  readonly shownCautions?: readonly string[];
  readonly yes: string;
  /** Whether agreeing may do harm. */
  readonly isDangerous?: boolean | undefined;
  /** The word for leaving things as they are. Default "Cancel". */
  readonly no?: string | undefined;
  readonly fields: readonly Field[];
  readonly answer: (values: Values | undefined) => void;
}

const question = signal<Question | undefined>(undefined);

/** The caution that the next question shows. */
let nextCaution: string | undefined;

/** Runs an action, whose first question also shows this caution. */
export async function withCaution(caution: string | undefined, action: () => Promise<void>) {
  nextCaution = caution;
  try {
    await action();
  } finally {
    nextCaution = undefined;
  }
}

/** What to know before a step is taken. */
export function Caution({ text }: { readonly text: string | undefined }) {
  if (!text) return null;
  return (
    <p class="caution">
      <b>Caution:</b> {text}
    </p>
  );
}

/** The field for the reason of a pause or a cancel. */
export const REASON: Field = {
  name: "reason",
  label: "Reason (shown to others)",
  type: TEXT,
  empty: "optional",
};

/** Resolves to the values of the fields; `undefined` if the user cancels. */
export function confirmWith(asked: Omit<Question, "answer">): Promise<Values | undefined> {
  return new Promise((resolve) => {
    const isShown = asked.shownCautions?.some((text) => nextCaution?.startsWith(text));
    question.value = { caution: isShown ? undefined : nextCaution, ...asked, answer: resolve };
    nextCaution = undefined;
  });
}

/** The same with one text field or none; without a field the text is empty. */
export async function confirm({
  field,
  typed,
  ...asked
}: Omit<Question, "answer" | "fields"> & {
  readonly field?: Field;
  /** A text that the user has to type first. */
  readonly typed?: string | undefined;
}): Promise<string | undefined> {
  const only = typed === undefined ? field : typedField(typed);
  const values = await confirmWith({ ...asked, fields: only ? [only] : [] });
  return values && String(values[only?.name ?? ""] ?? "");
}

function typedField(wanted: string): Field {
  const read = (text: string) => {
    if (text === wanted) return text;
    throw new Error(`This does not match ${wanted}.`);
  };
  return { name: "typed", label: `Type ${wanted} to confirm`, type: { ...TEXT, read } };
}

/** Closes the dialog as if the user had cancelled. */
export function cancelQuestion(): void {
  question.peek()?.answer(undefined);
  question.value = undefined;
}

/** The dialog. */
export function Confirm() {
  const dialog = useRef<HTMLDialogElement>(null);
  const asked = question.value;
  useEffect(() => {
    if (asked) dialog.current?.showModal();
  }, [asked]);
  // The question concerns only the page on which it was asked.
  const { page, name, query } = route.value;
  useEffect(() => cancelQuestion, [page, name, query.get("open")]);
  if (!asked) return null;
  const end = async (values?: Values) => {
    dialog.current?.close();
    question.value = undefined;
    asked.answer(values);
    return undefined;
  };
  const { title, text, details, fields, yes, no, isDangerous } = asked;
  return (
    <dialog ref={dialog} aria-labelledby="question" onCancel={() => end()}>
      <h2 id="question">{title}</h2>
      <p>{text}</p>
      <Caution text={asked.caution} />
      {details}
      <FieldForm {...{ fields, yes, no, isDangerous }} save={end} cancel={() => end()} />
    </dialog>
  );
}
