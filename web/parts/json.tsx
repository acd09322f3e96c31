/**
 * A collapsible view of a JSON value, in which one can search. Everything is rendered as text and
 * never as markup.
 */
import { useSignal } from "@preact/signals";
import { Copy } from "./basics.tsx";

const OPEN_DEPTH = 2;
const ENTRIES_MAX = 200;
const PREVIEW_MAX = 80;
/** What is shorter is seen at once. */
const SEARCHED_MIN = 600;

/** Shows a JSON value. */
export function Json({ value }: { readonly value: unknown }) {
  const wanted = useSignal("");
  const text = typeof value === "string" ? value : (JSON.stringify(value, null, 2) ?? "");
  return (
    <div class="json">
      <div class="tools">
        {text.length >= SEARCHED_MIN && (
          <input
            type="search"
            placeholder="Find"
            aria-label="Find in this data"
            value={wanted.value}
            onInput={({ currentTarget }) => {
              wanted.value = currentTarget.value;
            }}
          />
        )}
        <Copy text={text} label="Copy as text" />
      </div>
      {value !== null && typeof value === "object" && Object.keys(value).length > 0 ? (
        <Members of={value} depth={0} wanted={wanted.value.trim().toLowerCase()} />
      ) : (
        <Plain value={value} />
      )}
    </div>
  );
}

function Plain({ value }: { readonly value: unknown }) {
  const kind = value === null ? "null" : typeof value;
  return <span class={`json-${kind}`}>{JSON.stringify(value) ?? String(value)}</span>;
}

interface Wanted {
  readonly depth: number;
  /** Only what has this text is shown; empty: everything. */
  readonly wanted: string;
}

function Members({ of, depth, wanted }: Wanted & { readonly of: object }) {
  const isList = Array.isArray(of);
  const entries = Object.entries(of).filter(
    ([key, member]) => wanted === "" || hasText(isList ? "" : key, member, wanted),
  );
  return (
    <ul>
      {entries.slice(0, ENTRIES_MAX).map(([key, member]) => (
        <li key={key}>
          <Member name={isList ? undefined : key} value={member} depth={depth} wanted={wanted} />
        </li>
      ))}
      {entries.length > ENTRIES_MAX && <li>and {entries.length - ENTRIES_MAX} more</li>}
      {entries.length === 0 && <li class="faint">Nothing found</li>}
    </ul>
  );
}

function Member({
  name,
  value,
  depth,
  wanted,
}: Wanted & { readonly name: string | undefined; readonly value: unknown }) {
  const title = name !== undefined && <span class="json-key">{name}: </span>;
  if (value === null || typeof value !== "object" || Object.keys(value).length === 0) {
    return (
      <>
        {title}
        <Plain value={value} />
      </>
    );
  }
  // If the name is what was looked for, all below it is of interest.
  const isFound = wanted !== "" && name?.toLowerCase().includes(wanted);
  const count = Object.keys(value).length;
  const text = JSON.stringify(value);
  return (
    <details open={wanted !== "" || depth + 1 < OPEN_DEPTH}>
      <summary>
        {title}
        <span class="faint closed">
          {text.length > PREVIEW_MAX ? `${text.slice(0, PREVIEW_MAX)}…` : text}
        </span>
        <span class="faint opened">
          {Array.isArray(value) ? `${count} ${count === 1 ? "item" : "items"}` : ""}
        </span>
      </summary>
      <Members of={value} depth={depth + 1} wanted={isFound ? "" : wanted} />
    </details>
  );
}

function hasText(name: string, value: unknown, wanted: string): boolean {
  return (
    name.toLowerCase().includes(wanted) || JSON.stringify(value).toLowerCase().includes(wanted)
  );
}
