/** The time range that errors, tasks and task types share. */
import { useState } from "preact/hooks";
import { momentMs } from "../../src/base/time/moment.ts";
import type { TimeRange } from "../../src/client/index.ts";
import { hasRange, range, setQuery } from "../state.ts";
import { dateText } from "./time.tsx";

const LAST = new Map([
  ["15m", "15 minutes"],
  ["1h", "hour"],
  ["6h", "6 hours"],
  ["12h", "12 hours"],
  ["24h", "24 hours"],
  ["7d", "7 days"],
  ["30d", "30 days"],
]);
const CUSTOM = "custom";
const MINUTE_MS = 60_000;

/** `undefined` for a bad value too, which the server explains. */
function msOf(given: string | undefined, now: number): number | undefined {
  try {
    return given ? momentMs("time", given, now) : undefined;
  } catch {
    return undefined;
  }
}

/** The range as it was when a list was read at `now`, so that it no longer moves or grows. */
export function fixedRange({ since, until }: TimeRange, now: string): TimeRange {
  if (!since && !until) return {};
  const fixed = (given: string | undefined) => {
    const ms = msOf(given, Date.parse(now));
    return ms === undefined ? given : new Date(ms).toISOString();
  };
  return { since: fixed(since), until: fixed(until) ?? now };
}

/** A range as the end of a sentence, with a space before it; empty for none. */
export function rangeText({ since, until }: TimeRange): string {
  const last = since && !until && LAST.get(since);
  if (last) return ` in the last ${last}`;
  const [from, to] = [since, until].map((given) => {
    const ms = msOf(given, Date.now());
    return ms === undefined ? given : dateText(ms);
  });
  if (from && to) return ` between ${from} and ${to}`;
  if (from) return ` since ${from}`;
  return to ? ` until ${to}` : "";
}

function choose({ since, until }: TimeRange): void {
  setQuery({ since, until, cursor: undefined });
}

/** Chooses the range. `none` says what the page shows without one. */
export function RangePicker({ none = "Any time" }: { readonly none?: string }) {
  const { since = "", until } = range.value;
  const [wantsCustom, setWantsCustom] = useState(false);
  const isCustom = wantsCustom || until !== undefined || (since !== "" && !LAST.has(since));
  const pick = (value: string) => {
    setWantsCustom(value === CUSTOM);
    if (value !== CUSTOM) choose({ since: value });
  };
  return (
    <div class="range">
      <label>
        Time range
        <select
          value={isCustom ? CUSTOM : since}
          onChange={({ currentTarget: { value } }) => pick(value)}
        >
          <option value="">{none}</option>
          {[...LAST].map(([value, text]) => (
            <option key={value} value={value}>
              Last {text}
            </option>
          ))}
          <option value={CUSTOM}>Custom</option>
        </select>
      </label>
      {isCustom && <End name="since" label="From" />}
      {isCustom && <End name="until" label="To" />}
      {isCustom && hasRange.value && (
        <button type="button" aria-label="Show tasks of any time" onClick={() => pick("")}>
          ✕
        </button>
      )}
    </div>
  );
}

/** One end of the range, in the browser's time zone. */
function End({ name, label }: { readonly name: keyof TimeRange; readonly label: string }) {
  const given = range.value[name];
  const [field, change] = useState({ given, typed: localText(given) });
  if (field.given !== given) change({ given, typed: localText(given) });
  const apply = (typed: string) => {
    const time = typed ? new Date(typed).toJSON() : undefined;
    change({ given: time, typed });
    choose({ ...range.value, [name]: time });
  };
  return (
    <label>
      {label}
      <input
        type="datetime-local"
        max="9999-12-31T23:59"
        value={field.typed}
        onChange={({ currentTarget: { value } }) => apply(value)}
      />
    </label>
  );
}

function localText(given: string | undefined): string {
  const ms = msOf(given, Date.now());
  if (ms === undefined) return "";
  return new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 16);
}
