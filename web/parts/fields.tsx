/**
 * The form behind every action that takes input. Below each field it shows what it has understood,
 * or what is wrong. Nothing is sent until every field is understood, and what the user has typed
 * stays until it is saved. Once the user types, no field changes by itself.
 */
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { messageOf, TWICE_MS } from "../acting.ts";
import { type FieldType, JSON_VALUE } from "./field-types.ts";

const ROWS_MAX = 16;
/** A name further on in a message is only mentioned. */
const SUBJECT_WORDS_MAX = 4;

/** A field of a form. */
export interface Field {
  /** As the server names it when it refuses a value. */
  readonly name: string;
  readonly label: string;
  readonly type: FieldType;
  /** The current value. */
  readonly value?: unknown;
  /** The values to choose from, with their texts. */
  readonly choices?: Readonly<Record<string, string>>;
  /** What it means to leave the field empty. Without this, the field is required. */
  readonly empty?: string | undefined;
}

/** The contents of a form by the names of its fields; `undefined`: empty. */
export type Values = Readonly<Record<string, unknown>>;

/** What the user has done in a form. */
export interface Draft {
  /** The values of the fields that the user has changed. */
  readonly changed: Values;
  /** The last `revision` at which the fields were as the user saw them before typing. */
  readonly revision: number | undefined;
}

interface Content {
  readonly field: Field;
  readonly text: string;
  readonly isChanged: boolean;
  readonly value?: unknown;
  readonly mistake?: string;
}

/** The current value of a field, as in "5 minutes". */
export function fieldText({ type, value, choices }: Field): string {
  return choices?.[String(value)] ?? type.explain?.(value) ?? type.write(value);
}

function contentOf(field: Field, typed: string | undefined): Content {
  const current = field.value === undefined ? "" : field.type.write(field.value);
  const text = typed ?? current;
  const content = { field, text, isChanged: text !== current };
  if (text.trim() === "") {
    return field.empty === undefined ? { ...content, mistake: "Enter a value." } : content;
  }
  try {
    return { ...content, value: field.type.read(text) };
  } catch (error) {
    return { ...content, mistake: (error as Error).message };
  }
}

function valuesOf(contents: readonly Content[]): Values {
  return Object.fromEntries(contents.map(({ field, value }) => [field.name, value]));
}

/** The field whose name is among the first words of a message, as in "The count of set.starts". */
function fieldIn(message: string, fields: readonly Field[]): Field | undefined {
  const words = message.split(" ", SUBJECT_WORDS_MAX).map((word) => `.${word}.`);
  const named = (word: string) => fields.find(({ name }) => word.includes(`.${name}.`));
  return words.map(named).find((field) => field !== undefined);
}

/**
 * A message as it is shown below its field, which takes no bare number for a time or a size. This
 * only shortens it: any other wording is shown whole.
 */
function belowField(message: string): string {
  return message.replace(/^[^"]*? must /, "Must ").replace(/as a number of \w+ or text /, "");
}

interface FormProps {
  readonly fields: readonly Field[];
  readonly yes: string;
  /** Resolves to the reason for a refusal, which is shown at the field that it names. */
  readonly save: (values: Values, draft: Draft) => Promise<string | undefined>;
  /** The revision of what is being edited. */
  readonly revision?: number | undefined;
  /** Every change of that revision is a conflict, also one that no field shows. */
  readonly isPinned?: boolean;
  /** A choice of the user that brings other fields. What was typed into the remaining ones stays. */
  readonly variant?: string | undefined;
  /** The prefix of the ids of its fields, where two forms have fields of the same name. */
  readonly id?: string;
  /** Whether submitting may do harm, so that its button must not invite a click. */
  readonly isDangerous?: boolean | undefined;
  readonly no?: string | undefined;
  readonly cancel?: () => void;
  /** Says what would follow from the present contents. */
  readonly children?: (values: Values) => ComponentChildren;
}

/** A change that no field shows, such as a pause, is no conflict with what the user has typed. */
function revisionToSave(seen: FormProps, now: FormProps): number | undefined {
  const shown = ({ fields }: FormProps) => JSON.stringify(fields.map(({ value }) => value));
  return now.isPinned || shown(seen) !== shown(now) ? seen.revision : now.revision;
}

/** A form. */
export function FieldForm(props: FormProps) {
  const { yes, save, id = "field", no, cancel, children } = props;
  /** What the form was given when the user began to type. */
  const begun = useSignal<FormProps | undefined>(undefined);
  const seen = begun.value ?? props;
  const { fields } = seen.variant === props.variant ? seen : props;
  const typed = useSignal<Readonly<Record<string, string>>>({});
  const refusal = useSignal<string | undefined>(undefined);
  const isChecked = useSignal(false);
  const isSaving = useSignal(false);
  const savedAt = useRef<number | undefined>(undefined);
  const contents = fields.map((field) => contentOf(field, typed.value[field.name]));
  const said = refusal.value;
  const refused = said === undefined ? undefined : fieldIn(said, fields);
  const submit = async (event: Event) => {
    event.preventDefault();
    // A second submit would send the emptied form.
    if (isSaving.value || performance.now() - (savedAt.current ?? -TWICE_MS) < TWICE_MS) return;
    const wrong = contents.find(({ mistake }) => mistake !== undefined);
    isChecked.value = wrong !== undefined;
    if (wrong) document.getElementById(`${id}-${wrong.field.name}`)?.focus();
    if (wrong) return;
    const changed = valuesOf(contents.filter(({ isChanged }) => isChanged));
    const draft = { changed, revision: revisionToSave(seen, props) };
    isSaving.value = true;
    refusal.value = await save(valuesOf(contents), draft).catch(messageOf);
    isSaving.value = false;
    // Whoever was told of a conflict may save again.
    begun.value = undefined;
    if (refusal.value !== undefined) return;
    typed.value = {};
    savedAt.current = performance.now();
  };
  return (
    <form class="fields" onSubmit={submit} noValidate>
      {contents.map((content) => (
        <FieldRow
          key={content.field.name}
          id={`${id}-${content.field.name}`}
          of={content}
          wrong={content.field === refused ? said : isChecked.value ? content.mistake : undefined}
          type={(text) => {
            begun.value ??= props;
            savedAt.current = undefined;
            if (content.field === refused) refusal.value = undefined;
            typed.value = { ...typed.value, [content.field.name]: text };
          }}
        />
      ))}
      {said && !refused && (
        <p class="bad" role="alert">
          {said}
        </p>
      )}
      {children && <p class="follows">{children(valuesOf(contents))}</p>}
      <footer>
        {cancel && (
          <button type="button" onClick={cancel}>
            {no ?? "Cancel"}
          </button>
        )}
        <button
          type="submit"
          class={props.isDangerous ? "danger" : "strong"}
          aria-busy={isSaving.value}
          onClick={firstClick}
        >
          {yes}
        </button>
      </footer>
    </form>
  );
}

/** The second half of a double click submits nothing, not even a dialog that has just opened. */
function firstClick(event: MouseEvent): void {
  if (event.detail > 1) event.preventDefault();
}

function understoodText({ field, text, value, mistake }: Content): string {
  if (!field.type.explain || text.trim() === "") return "";
  if (mistake !== undefined) return "Not a valid value yet";
  const words = field.type.explain(value);
  return words === text ? "" : `= ${words}`;
}

function FieldRow({
  id,
  of: content,
  wrong,
  type,
}: {
  readonly id: string;
  readonly of: Content;
  readonly wrong: string | undefined;
  readonly type: (text: string) => void;
}) {
  const { field, text } = content;
  const input = {
    id,
    value: text,
    "aria-invalid": wrong !== undefined,
    "aria-describedby": `${id}-note`,
    onInput: (event: Event) => type((event.currentTarget as HTMLInputElement).value),
  };
  const isJson = field.type === JSON_VALUE;
  const rows = Math.min(ROWS_MAX, text.split("\n").length + 1);
  return (
    <div class={isJson ? "field wide" : "field"}>
      <label for={id}>{field.label}</label>
      {field.choices ? (
        <select {...input}>
          {Object.entries(field.choices).map(([value, each]) => (
            <option key={value} value={value}>
              {each}
            </option>
          ))}
        </select>
      ) : isJson ? (
        <textarea {...input} rows={rows} spellcheck={false} placeholder={field.empty} />
      ) : (
        <input {...input} autocomplete="off" placeholder={field.empty} />
      )}
      {wrong === undefined ? (
        <p id={`${id}-note`} class="understood">
          {understoodText(content)}
        </p>
      ) : (
        <p key="wrong" id={`${id}-note`} class="bad" role="alert">
          {belowField(wrong)}
        </p>
      )}
    </div>
  );
}
