/** Where somebody was on a page. The browser's history keeps it, so that "back" returns there. */

const SCROLLED_MS = 100;
/** How long a page may take to become long enough. */
const TIMEOUT_MS = 5_000;

/** The place to return to, until the page reaches it. */
let wanted: number | undefined;
let scrolled: ReturnType<typeof setTimeout> | undefined;
let stay: number | undefined;
let isBack = history.state !== null;

/** Whether the page was there before: somebody has gone back to it, or has loaded it again. */
export function cameBack(): boolean {
  return isBack;
}

function keepPosition(): void {
  history.replaceState({ ...history.state, top: scrollY }, "");
}

/** Goes back to an earlier state of this very page, and stays where it is. */
export function backHere(): void {
  stay = scrollY;
  history.back();
}

function returnTo(top: number, until: number): void {
  requestAnimationFrame(() => {
    if (wanted !== top) return;
    scrollTo(0, top);
    if (Math.abs(scrollY - top) > 1 && Date.now() < until) returnTo(top, until);
    else wanted = undefined;
  });
}

function arrive(): void {
  if (isBack) {
    wanted = stay ?? (Number(history.state?.top) || 0);
    stay = undefined;
    returnTo(wanted, Date.now() + TIMEOUT_MS);
  } else keepPosition();
}

history.scrollRestoration = "manual";
arrive();
// This comes before "hashchange", by when the last page's scrolling could have written a state.
addEventListener("popstate", () => {
  clearTimeout(scrolled);
  isBack = history.state !== null;
});
addEventListener("hashchange", arrive);
addEventListener("scroll", () => {
  clearTimeout(scrolled);
  if (wanted === undefined) scrolled = setTimeout(keepPosition, SCROLLED_MS);
});
for (const moved of ["wheel", "pointerdown", "keydown"]) {
  addEventListener(moved, () => {
    wanted = undefined;
  });
}
