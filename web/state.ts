/** State shared by all pages: the current page, the user, the displayed moment, the connection. */
import { computed, effect, type ReadonlySignal, signal, untracked } from "@preact/signals";
import {
  DashboardClient,
  DashboardError,
  type DashboardSession,
  type Right,
  type TimeRange,
} from "../src/client/index.ts";

/** The address after `#/`: a page, the name of its subject, and its settings. */
export interface Route {
  readonly page: string;
  readonly name: string;
  readonly query: URLSearchParams;
}

function readRoute(): Route {
  const [path = "", query] = location.hash.replace(/^#\/?/, "").split("?", 2);
  const [page = "", name = ""] = path.split(/\/(.*)/s, 2);
  return { page: page || "overview", name: decoded(name), query: new URLSearchParams(query) };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** The current page. */
export const route = signal<Route>(readRoute());

/** The address of a page for links. It keeps the displayed moment unless `at` is given. */
export function linkTo(
  page: string,
  name?: string,
  query: Readonly<Record<string, string | undefined>> = {},
): string {
  const all = { at: past.value, ...query };
  const given = Object.entries(all).flatMap(([key, value]) => (value ? [[key, value]] : []));
  const text = new URLSearchParams(given).toString();
  const path = name === undefined ? page : `${page}/${encodeURIComponent(name)}`;
  return `#/${path}${text && `?${text}`}`;
}

/** Changes settings of the current page without adding a step to the browser's history. */
export function setQuery(change: Readonly<Record<string, string | undefined>>): void {
  history.replaceState(history.state, "", linkHere(change));
  route.value = readRoute();
}

/** Changes settings as a new step of the browser's history, which keeps `mark` with it. */
export function stepTo(
  change: Readonly<Record<string, string | undefined>>,
  mark: Readonly<Record<string, unknown>>,
): void {
  history.pushState({ ...history.state, ...mark }, "", linkHere(change));
  route.value = readRoute();
}

/** The address of the current page with other settings, for links. */
export function linkHere(change: Readonly<Record<string, string | undefined>>): string {
  const { page, name, query } = route.value;
  return linkTo(page, name || undefined, { ...Object.fromEntries(query), ...change });
}

/** Where the dashboard is mounted. The server may have removed the last slash of the address. */
const url = location.pathname.replace(/\/?$/, "/");

const TOKEN = `etask.token ${url}`;

/** The token for the server, if there is one. Once it is accepted, all tabs have it. */
export const token = signal(localStorage.getItem(TOKEN) ?? undefined);
addEventListener("storage", ({ key, newValue }) => {
  if (key === TOKEN) token.value = newValue ?? undefined;
});

/** When the page was loaded or has last changed something. It asks for no older answer. */
export const readAfter = signal(Date.now());

class PageClient extends DashboardClient {
  override async call<Result>(operation: string, input: object = {}): Promise<Result> {
    try {
      return await super.call(operation, input);
    } finally {
      // A call that fails may have had an effect too.
      if (!Object(input).dryRun) readAfter.value = Date.now();
    }
  }
}

/** The client of the server. */
export const client: ReadonlySignal<DashboardClient> = computed(
  () => new PageClient({ url, token: token.value }),
);

/** Tries another token. It is not stored yet, so that a wrong one never replaces the right one. */
export function signIn(word: string): void {
  token.value = word;
}

/** Stores the token, which the server has accepted. */
function keepToken(): void {
  if (token.value !== undefined) localStorage.setItem(TOKEN, token.value);
}

/** The page to come back to after a login elsewhere, whose address cannot carry it. */
const RETURN = "etask.return";

/** Opens the address again, so that the server shows its login. */
export function signInAgain(): void {
  sessionStorage.setItem(RETURN, location.hash);
  location.reload();
}

function returnToPage(): void {
  const hash = sessionStorage.getItem(RETURN);
  sessionStorage.removeItem(RETURN);
  if (hash && location.hash === "") history.replaceState(null, "", hash);
}
returnToPage();

/**
 * The address printed by the command contains the token. It is removed, because people copy
 * addresses.
 */
function readHash(): void {
  const [, given] = /[#&]token=([^&]+)/.exec(location.hash) ?? [];
  if (given) {
    history.replaceState(null, "", `${location.pathname}${location.search}#/`);
    signIn(decoded(given));
  }
  route.value = readRoute();
}
readHash();
addEventListener("hashchange", readHash);

/** The current user; `undefined` until known. */
export const session = signal<DashboardSession | undefined>(undefined);
/** Why access was refused. */
export const refusal = signal<DashboardError | undefined>(undefined);
const SESSION_RETRY_MS = 2_000;
let retry: ReturnType<typeof setTimeout> | undefined;
/** The code of the refusal when the server answers with its login page. */
export const SIGNED_OUT = "SIGNED_OUT";

/** Requests the session until there is an answer. */
export async function readSession(): Promise<void> {
  clearTimeout(retry);
  const asked = client.value;
  try {
    const found = await asked.get("session");
    if (asked !== client.value) return;
    keepToken();
    session.value = found;
    refusal.value = undefined;
  } catch (error) {
    if (asked !== client.value) return;
    // Only a user who has access is told about the store.
    if (error instanceof DashboardError && error.code === "STORE_UNAVAILABLE") keepToken();
    if (isRefusal(error)) refusal.value = error;
    else if (isTokenUnusable(error)) {
      const message = "This token cannot be sent. Check it for stray characters.";
      refusal.value = new DashboardError(401, { code: "UNAUTHORIZED", message });
    } else if (await isSentToLogin()) {
      const message = "Your session has expired. Sign in again to return to this page.";
      refusal.value = new DashboardError(401, { code: SIGNED_OUT, message });
    } else retry = setTimeout(readSession, SESSION_RETRY_MS);
  }
}
effect(() => {
  if (client.value) untracked(readSession);
});
// Somebody may have signed in again in another tab.
addEventListener("focus", () => {
  if (refusal.value) readSession();
});

/** Whether the server redirects requests, perhaps to another site, which scripts cannot follow. */
async function isSentToLogin(): Promise<boolean> {
  const answer = await fetch(`${url}api/session`, { redirect: "manual" }).catch(() => undefined);
  return answer?.type === "opaqueredirect";
}

/** Whether the server recognized the request and refuses access. */
function isRefusal(error: unknown): error is DashboardError {
  return error instanceof DashboardError && (error.status === 401 || error.status === 403);
}

/** Whether the token does not fit into a header: by its characters, or by its length. */
function isTokenUnusable(error: unknown): boolean {
  if (!token.value) return false;
  if (error instanceof DashboardError) return error.status === 400 || error.status === 431;
  try {
    new Headers({ authorization: `Bearer ${token.value}` });
    return false;
  } catch {
    return true;
  }
}

/** Whether the user has this right. In a view of the past, nobody may change anything. */
export function may(right: Right): boolean {
  if (past.value !== undefined && right !== "read" && right !== "payloads") return false;
  return session.value?.rights.includes(right) ?? false;
}

/** The displayed moment; `undefined`: now. */
export const past: ReadonlySignal<string | undefined> = computed(
  () => route.value.query.get("at") ?? undefined,
);

/** The time range of errors, tasks and task types. */
export const range: ReadonlySignal<TimeRange> = computed(() => {
  const { query } = route.value;
  return { since: query.get("since") || undefined, until: query.get("until") || undefined };
});

/** Whether a time range is chosen. */
export const hasRange: ReadonlySignal<boolean> = computed(() =>
  Object.values(range.value).some(Boolean),
);

/** Like {@link linkTo}, but it keeps the time range if that page has one. */
export const linkInRange: typeof linkTo = (page, name, query) =>
  linkTo(page, name, { ...(/^(tasks|errors?|kinds?)$/.test(page) && range.value), ...query });

/** Since when there is no answer. `store`: what the server says of its store, if that is why. */
export const lost = signal<
  { readonly since: Date; readonly store: string | undefined } | undefined
>(undefined);

/** The page of a task, with the current way of displaying steps. */
export function linkToTask(id: string): string {
  return linkTo("task", id, { steps: route.value.query.get("steps") ?? undefined });
}
