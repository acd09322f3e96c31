import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { Shown } from "../answers.ts";
import { lookOf, type NamedState } from "../shown-state.ts";
import { lost } from "../state.ts";

/** A state as a word with a shape; the colour is only an addition. */
export function State({ of }: { readonly of: NamedState | "removed" }) {
  if (of === "removed") return <span class="state removed">removed</span>;
  const { state, word } = lookOf(of);
  return <span class={`state ${state}${of === "paused" ? " paused" : ""}`}>{word}</span>;
}

/** A progress bar. */
export function Bar({ percent, label }: { readonly percent: number; readonly label: string }) {
  return (
    <span class="bar">
      <progress max={100} value={percent} aria-label={label} />
      <span class="number">{Math.floor(percent)} %</span>
    </span>
  );
}

/** The heading of a page, which gets the focus when the page is opened. */
export function Heading({
  children,
  aside,
  isBeside = false,
}: {
  readonly children: ComponentChildren;
  readonly aside?: ComponentChildren;
  /** It is shown beside a page, which has its own heading. */
  readonly isBeside?: boolean;
}) {
  const Level = isBeside ? "h2" : "h1";
  return (
    <header class="heading">
      <Level id={isBeside ? "beside" : "heading"} class="title" tabIndex={-1}>
        {children}
      </Level>
      {aside}
    </header>
  );
}

/** A frame for an answer that distinguishes loading, refused and empty ones. */
export function Answer<T>({
  of: { answer, error },
  empty,
  isEmpty = () => false,
  children,
}: {
  readonly of: Shown<T>;
  readonly empty?: ComponentChildren;
  readonly isEmpty?: (answer: T) => boolean;
  readonly children: (answer: T) => ComponentChildren;
}) {
  if (error) return <Refusal message={error.message} />;
  if (answer === undefined) {
    return lost.value ? null : (
      <p class="loading" aria-busy="true">
        Loading…
      </p>
    );
  }
  if (isEmpty(answer)) return <div class="note">{empty}</div>;
  return <div class={lost.value ? "stale" : ""}>{children(answer)}</div>;
}

/** The refusals on the page, the oldest first. */
const refusals = signal<readonly { readonly owner: object; readonly message: string }[]>([]);

/** Why an answer was refused. If several have the same error, only the first shows it. */
function Refusal({ message }: { readonly message: string }) {
  const owner = useRef(null);
  useLayoutEffect(() => {
    refusals.value = [...refusals.peek(), { owner, message }];
    return () => {
      refusals.value = refusals.peek().filter((each) => each.owner !== owner);
    };
  }, [message]);
  if (refusals.value.find((each) => each.message === message)?.owner !== owner) return null;
  return (
    <p class="note bad" role="alert">
      {message}
    </p>
  );
}

/** A number with a label. */
export function Tile({
  name,
  value,
  more,
  link,
}: {
  readonly name: string;
  readonly value: number;
  readonly more?: string;
  readonly link: string;
}) {
  return (
    <a class="tile" href={link}>
      <span class="name">{name}</span>
      <span class="value">{value.toLocaleString("en")}</span>
      {more && <span class="name">{more}</span>}
    </a>
  );
}

/** A shell command with a button to copy it. */
export function Command({ text }: { readonly text: string }) {
  return (
    <span class="command">
      <Words text={text} />
      <Copy text={text} />
    </span>
  );
}

/** A command with a placeholder. It would not run as it is, so it has no copy button. */
export function CommandTemplate({ text }: { readonly text: string }) {
  return (
    <span class="command">
      <Words text={text} />
    </span>
  );
}

/** A command that wraps between its words, and not at the hyphens of an option. */
function Words({ text }: { readonly text: string }) {
  const parts = text.split(/(?<= )(--[a-z-]+)/);
  return <code>{parts.map((part, at) => (at % 2 ? <span key={at}>{part}</span> : part))}</code>;
}

/** Copies a text to the clipboard. */
export function Copy({
  text,
  label = `Copy ${text}`,
}: {
  readonly text: string;
  /** What is said to those who do not see the button. */
  readonly label?: string;
}) {
  const copy = (event: MouseEvent) => {
    const button = event.currentTarget as HTMLButtonElement;
    navigator.clipboard?.writeText(text).then(() => {
      button.textContent = "copied";
      setTimeout(() => {
        button.textContent = "copy";
      }, 1_500);
    });
  };
  return (
    <button type="button" class="quiet" aria-label={label} onClick={copy}>
      copy
    </button>
  );
}

/** A table; where it has too little room, each row is a card, and each cell says what it is. */
export function Table({
  label,
  name = "",
  head,
  sorted,
  children,
}: {
  readonly label: string;
  /** Its class in the style sheet. */
  readonly name?: string;
  readonly head: readonly ComponentChildren[];
  readonly sorted?: readonly [column: number, order: "ascending" | "descending"];
  readonly children: ComponentChildren;
}) {
  const table = useRef<HTMLTableElement>(null);
  useEffect(() => {
    const [titles, ...rows] = [...(table.current?.rows ?? [])];
    for (const { cells } of rows) {
      for (const [n, cell] of [...cells].entries()) {
        cell.dataset.label = titles?.cells[n]?.textContent ?? "";
      }
    }
  });
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users need the focus to scroll it.
    <section class={`scroll ${name}`} aria-label={label} tabIndex={0}>
      <table ref={table}>
        <thead>
          <tr>
            {head.map((cell, index) => (
              <th
                key={String(index)}
                scope="col"
                aria-sort={sorted?.[0] === index ? sorted[1] : undefined}
              >
                {cell}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </section>
  );
}
