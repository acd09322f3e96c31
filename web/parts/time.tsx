import { signal } from "@preact/signals";
import { past } from "../state.ts";

const SECOND = 1_000;
/** The current time, updated once a second for all ages on the page. */
export const clock = signal(Date.now());
setInterval(() => {
  if (!document.hidden) clock.value = Date.now();
}, SECOND);

/** The displayed time if it is in the past; `undefined` for a revision, which contains no time. */
export function pastMs(): number | undefined {
  const at = past.value;
  return at === undefined || /^\d+$/.test(at) ? undefined : Date.parse(at) || undefined;
}

/** The moment from which ages are computed. */
export function present(): number {
  return pastMs() ?? clock.value;
}

const UNITS = [
  ["d", 86_400],
  ["h", 3_600],
  ["m", 60],
  ["s", 1],
] as const;

/** At most two units: `3m 20s`, `2d 4h`. */
export function durationText(ms: number): string {
  if (ms < SECOND) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10 * SECOND) return `${(ms / SECOND).toFixed(1)}s`;
  let seconds = Math.round(ms / SECOND);
  const parts: string[] = [];
  for (const [unit, size] of UNITS) {
    const count = Math.floor(seconds / size);
    seconds %= size;
    if (count > 0) parts.push(`${count}${unit}`);
    if (parts.length === 2 || (parts.length === 1 && unit === "s")) break;
  }
  return parts.join(" ");
}

/** A relative time, past or future; hovering shows the local time and UTC. */
export function Ago({ at }: { readonly at: string | undefined }) {
  if (!at) return <span class="faint">–</span>;
  const ms = present() - Date.parse(at);
  // The other machine's clock may be slightly ahead.
  const text =
    ms >= -2 * SECOND ? `${durationText(Math.max(0, ms))} ago` : `in ${durationText(-ms)}`;
  return (
    <time dateTime={at} title={titleOf(at)}>
      {text}
    </time>
  );
}

/** The time since then, which keeps growing. */
export function Since({ at }: { readonly at: string }) {
  return (
    <time dateTime={at} title={`since ${titleOf(at)}`}>
      {durationText(present() - Date.parse(at))}
    </time>
  );
}

/** As the reader's browser writes times. Created once, which takes longer than using them. */
const [CLOCK, MINUTE, ZONED, DATE] = [
  { timeStyle: "medium" },
  { timeStyle: "short" },
  { timeStyle: "long" },
  { dateStyle: "medium", timeStyle: "long" },
].map((style) => new Intl.DateTimeFormat([...navigator.languages], style as object)) as [
  Intl.DateTimeFormat,
  Intl.DateTimeFormat,
  Intl.DateTimeFormat,
  Intl.DateTimeFormat,
];

/** The time of day with seconds, for many in a row. */
export function clockText(at: string | number): string {
  return CLOCK.format(new Date(at));
}

/** The time of day without seconds. */
export function minuteText(at: string | number): string {
  return MINUTE.format(new Date(at));
}

/** A moment with its time zone; the date only if it is not today. */
export function dateText(at: string | number | Date): string {
  const date = new Date(at);
  const isToday = date.toDateString() === new Date().toDateString();
  return (isToday ? ZONED : DATE).format(date);
}

function titleOf(at: string): string {
  return `${DATE.format(new Date(at))}\n${at}`;
}

/** A moment as {@link dateText} writes it, or as `text`. */
export function Clock({ at, text }: { readonly at: string; readonly text?: string | undefined }) {
  return (
    <time dateTime={at} title={titleOf(at)}>
      {text ?? dateText(at)}
    </time>
  );
}
