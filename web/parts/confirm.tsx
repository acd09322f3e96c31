/** Asks for confirmation before an action that affects much or cannot be undone. */
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { notice } from "../acting.ts";
import { past, route } from "../state.ts";
import { TEXT } from "./field-types.ts";
import { type Field, FieldForm, type Values } from "./fields.tsx";

/** Resolves to the reason for a refusal. After one, the user may insist, without `revision`. */
type Save<Given> = (given: Given, revision: number | undefined) => Promise<string | undefined>;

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
  /** The revision of the subject, as the user has seen it. */
  readonly revision?: number | undefined;
  /** Acts while the dialog is open, so that a refusal keeps what was typed. */
  readonly save?: Save<Values> | undefined;
  readonly answer: (values: Values | undefined) => void;
}

const question = signal<Question | undefined>(undefined);

/** Counts the questions, so that none inherits the form of another. */
let questions = 0;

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
    cancelQuestion();
    questions += 1;
    question.value = { caution: isShown ? undefined : nextCaution, ...asked, answer: resolve };
    nextCaution = undefined;
  });
}

/** The same with one text field or none; without a field the text is empty. */
export async function confirm({
  field,
  typed,
  save,
  ...asked
}: Omit<Question, "answer" | "fields" | "save"> & {
  readonly field?: Field;
  readonly save?: Save<string>;
  /** A text that the user has to type first. */
  readonly typed?: string | undefined;
}): Promise<string | undefined> {
  const only = typed === undefined ? field : typedField(typed);
  const textOf = (values: Values) => String(values[only?.name ?? ""] ?? "");
  const values = await confirmWith({
    ...asked,
    fields: only ? [only] : [],
    save: save && ((given, revision) => save(textOf(given), revision)),
  });
  return values && textOf(values);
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
  const asked = question.value;
  // The question concerns only the page on which it was asked.
  const { page, name, query } = route.value;
  useEffect(() => cancelQuestion, [page, name, query.get("open"), past.value]);
  return asked ? <Dialog key={questions} asked={asked} /> : null;
}

function Dialog({ asked }: { readonly asked: Question }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const revision = useRef(asked.revision);
  useEffect(() => dialog.current?.showModal(), []);
  const end = (values?: Values) => {
    dialog.current?.close();
    if (question.peek() === asked) question.value = undefined;
    asked.answer(values);
  };
  const save = async (values: Values) => {
    const refusal = await asked.save?.(values, revision.current);
    revision.current = undefined;
    if (refusal === undefined) end(values);
    // The user has closed the dialog meanwhile.
    else if (question.peek() !== asked) notice.value = { text: refusal, bad: true };
    return refusal;
  };
  const { title, text, details, fields, yes, no, isDangerous } = asked;
  return (
    <dialog ref={dialog} aria-labelledby="question" onCancel={() => end()}>
      <h2 id="question">{title}</h2>
      <p>{text}</p>
      <Caution text={asked.caution} />
      {details}
      <FieldForm {...{ fields, yes, no, isDangerous, save }} cancel={() => end()} />
    </dialog>
  );
}
