/** The frame of every page: navigation, search, and the displayed moment. */

import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { FailedCount } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { oldestReadAt, useAnswer } from "../answers.ts";
import { pressOwn } from "../keys.ts";
import { knowsNodes } from "../names.ts";
import { secondary } from "../pages/loaded.ts";
import {
  linkInRange,
  linkTo,
  lost,
  past,
  refusal,
  route,
  SIGNED_OUT,
  session,
  signIn,
  signInAgain,
  token,
} from "../state.ts";
import { countText } from "../tab-counts.ts";
import { aim, aimedMs, backToNow, moveTo } from "./moment.ts";
import { Search } from "./search.tsx";
import { clock, dateText, durationText, pastMs } from "./time.tsx";

const PAGES: readonly (readonly [
  page: string,
  name: string,
  key: string,
  of: readonly string[],
])[] = [
  ["overview", "Overview", "o", []],
  ["tasks", "Tasks", "t", ["task"]],
  ["errors", "Errors", "e", ["error"]],
  ["queues", "Queues", "q", ["queue"]],
  ["limits", "Limits", "l", ["limit"]],
  ["schedules", "Schedules", "s", ["schedule"]],
  ["workers", "Workers", "w", ["worker"]],
  ["nodes", "Nodes", "n", ["node"]],
  ["kinds", "Task types", "k", ["kind"]],
  ["health", "Health", "h", []],
];

/** The failed tasks that are not routine. If all are, their number is grey. */
function FailedBadge({ of: { failed, alerting } }: { readonly of: FailedCount }) {
  if (failed === 0) return null;
  const isRoutine = alerting?.count === 0;
  const text = alerting?.count ? countText(alerting.count, alerting.exact) : countText(failed);
  return (
    <span class="count" data-routine={isRoutine || undefined}>
      {" "}
      {text}
    </span>
  );
}

/** Wraps a page in its frame. */
export function Shell({ children }: { readonly children: ComponentChildren }) {
  useKeys();
  const failed = useAnswer("failed", refusal.value ? undefined : {}).answer;
  const hasNodes = failed?.hasNodes;
  useEffect(() => {
    knowsNodes.value = hasNodes === true;
  }, [hasNodes]);
  if (refusal.value) return <Door />;
  const { page } = route.value;
  const pages = PAGES.filter(([each]) => each !== "nodes" || hasNodes || page === each);
  return (
    <>
      <button type="button" class="skip" onClick={skip}>
        Skip to content
      </button>
      <header class="top">
        <a class="brand" href={linkTo("overview")}>
          etask
        </a>
        {session.value?.label && <span class="label">{session.value.label}</span>}
        <Search />
        <Moment />
        <Theme />
      </header>
      <nav class="pages" aria-label="Pages">
        {pages.map(([each, name, , of]) => (
          <a
            key={each}
            href={linkInRange(each)}
            aria-current={each === page || of.includes(page) ? "page" : undefined}
          >
            {name}
            {each === "errors" && failed && <FailedBadge of={failed} />}
          </a>
        ))}
      </nav>
      <main>
        {lost.value && (
          <p class="note bad away" role="alert">
            {lost.value.store && <strong>{lost.value.store} </strong>}
            No response {lost.value.store ? "" : "from the dashboard's server "}since{" "}
            {dateText(lost.value.since)}. The page is not being updated.
          </p>
        )}
        {past.value !== undefined && (
          <p class="note warn">
            You are viewing the state as of {momentText()}.{" "}
            <button type="button" onClick={backToNow}>
              Back to now
            </button>
          </p>
        )}
        {children}
      </main>
      <Notice />
      <Keys />
    </>
  );
}

/** Not a link, because the part of the address after `#` names a page. */
function skip(): void {
  document.getElementById("heading")?.focus();
}

/** The age of the displayed moment; the slider sets times, links contain revisions. */
function momentText(): string {
  const ms = pastMs();
  if (ms !== undefined) return `${durationText(clock.value - ms)} ago`;
  return /^\d+$/.test(past.value ?? "") ? `revision ${past.value}` : `${past.value} ago`;
}

const MINUTES_BACK = 5;
const STEP_S = 10;

/** Selects a moment of the last minutes. */
function Moment() {
  const back = (clock.value - (aimedMs() ?? clock.value)) / 1_000;
  const isNow = aim.value === undefined ? past.value === undefined : back < STEP_S;
  return (
    <label class="moment">
      <Liveness />
      <input
        type="range"
        min={-MINUTES_BACK * 60}
        max={0}
        step={STEP_S}
        value={-back}
        aria-label="Look back, up to five minutes"
        aria-valuetext={isNow ? "now" : `${Math.round(back)} seconds ago`}
        onInput={({ currentTarget: { value } }) => moveTo(Date.now() + Number(value) * 1_000)}
      />
    </label>
  );
}

function Liveness() {
  if (aim.value !== undefined) {
    return <span class="then">{durationText(Math.max(0, clock.value - aim.value))} ago</span>;
  }
  if (past.value !== undefined) return <span class="then">{momentText()}</span>;
  if (!lost.value) return <Age />;
  return <span class="lost">{lost.value.store ? "Store unavailable" : "Offline"}</span>;
}

const LIVE_MS = 2_000;
const AGE_CHECK_MS = 200;

/** Says how old the oldest answer on the page is, unless all are recent. */
function Age() {
  const [seconds, setSeconds] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => {
      const ageMs = Date.now() - oldestReadAt.peek();
      setSeconds(ageMs > LIVE_MS ? Math.round(ageMs / 1_000) : 0);
    }, AGE_CHECK_MS);
    return () => clearInterval(timer);
  }, []);
  if (seconds === 0) return <span class="live">Live</span>;
  const age = seconds < 10 ? `${seconds}s` : durationText(seconds * 1_000);
  return <span class="then">{age} old</span>;
}

const THEMES = ["auto", "light", "dark"] as const;
const theme = signal(localStorage.getItem("etask.theme") ?? "auto");

function Theme() {
  useEffect(() => {
    document.documentElement.dataset.theme = theme.value;
    dispatchEvent(new Event("themechange"));
  }, [theme.value]);
  const change = () => {
    const next = THEMES[(THEMES.indexOf(theme.value as "auto") + 1) % THEMES.length] ?? "auto";
    localStorage.setItem("etask.theme", next);
    theme.value = next;
  };
  return (
    <button type="button" class="quiet" onClick={change} aria-label={`Theme: ${theme.value}`}>
      {theme.value === "auto" ? "◐" : theme.value === "light" ? "○" : "●"}
    </button>
  );
}

const NOTICE_MS = 8_000;

/** The last message. */
function Notice() {
  const said = notice.value;
  useEffect(() => {
    if (!said || said.stop || said.stays) return undefined;
    const timer = setTimeout(closeNotice, NOTICE_MS);
    return () => clearTimeout(timer);
  }, [said]);
  return (
    <div class="notice" role="status">
      {said && (
        <p class={said.bad ? "bad" : ""}>
          {said.text}{" "}
          {said.stop && (
            <button type="button" onClick={said.stop}>
              Stop
            </button>
          )}
          {said.stays && (
            <button type="button" onClick={closeNotice}>
              Close
            </button>
          )}
        </p>
      )}
    </div>
  );
}

function closeNotice(): void {
  notice.value = undefined;
}

/** Says why the server refuses access, and asks for a token or leads to a new login. */
function Door() {
  const field = useRef<HTMLInputElement>(null);
  const { status, code, message } = refusal.value ?? {};
  const enter = (event: Event) => {
    event.preventDefault();
    signIn(field.current?.value.trim() ?? "");
  };
  const isSignedOut = code === SIGNED_OUT;
  return (
    <main class="door">
      <h1>{isSignedOut ? "You are signed out" : "etask"}</h1>
      <p>{message}</p>
      {(status === 401 || token.value) && !isSignedOut ? (
        <form onSubmit={enter}>
          <label>
            Token
            <input ref={field} type="password" autocomplete="current-password" />
          </label>
          <button type="submit" class="strong">
            Sign in
          </button>
        </form>
      ) : (
        <button type="button" class="strong" onClick={signInAgain}>
          {isSignedOut ? "Sign in" : "Try again"}
        </button>
      )}
    </main>
  );
}

const shown = signal(false);

function Keys() {
  if (!shown.value || typeof secondary.value !== "object") return null;
  const close = () => {
    shown.value = false;
  };
  const pages = PAGES.map(([, name, key]) => [`g ${key}`, name] as const);
  return <secondary.value.Shortcuts pages={pages} close={close} />;
}

const WRITING = "input:not([type=checkbox]), textarea, select, dialog";

/** Single-letter shortcuts, which are off while the user types. */
function useKeys(): void {
  useEffect(() => {
    let isGoing = false;
    const pressed = (event: KeyboardEvent) => {
      const { target, key, ctrlKey, metaKey, altKey } = event;
      const writes = (target as HTMLElement).closest(WRITING);
      if (writes || ctrlKey || metaKey || altKey) return;
      const page = PAGES.find(([, , letter]) => letter === key)?.[0];
      if (isGoing && page) location.hash = linkInRange(page);
      else if (key === "/") document.getElementById("search")?.focus();
      else if (key === "?") shown.value = true;
      else if (key === "[" || key === "]") step(key === "[" ? STEP_S : -STEP_S);
      else if (!pressOwn(key)) {
        isGoing = key === "g";
        return;
      }
      isGoing = false;
      event.preventDefault();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
}

function step(seconds: number): void {
  moveTo(Math.min(Date.now(), (aimedMs() ?? Date.now()) - seconds * 1_000));
}
