import { expect, test } from "vitest";
import { error, type Finding, INTERNAL, warning } from "../../diagnosis/finding.ts";
import { afterPost, afterRound, ledgerIn, NO_ALERTS, unpostedIn } from "./ledger.ts";
import { alertOf } from "./post-text.ts";
import { postBody } from "./webhook.ts";

const slow = (message = "slow") =>
  warning("store-slow", message, { advice: "Fix it.", hint: "Fix it." });

/** The posts of an hour, each as its round and statuses. */
function postsOf(findingsIn: (round: number) => Finding[], upFrom = 0): string[] {
  const posts: string[] = [];
  for (let round = 0, ledger = NO_ALERTS; round < 360; round += 1) {
    ledger = afterRound(ledgerIn(JSON.parse(JSON.stringify(ledger))), findingsIn(round));
    const unposted = unpostedIn(ledger);
    if (unposted.length === 0 || round < upFrom) continue;
    posts.push(`${round} ${unposted.map(({ status }) => status)}`);
    ledger = afterPost(ledger);
  }
  return posts;
}

test("alerts: a finding of one round is not posted, and one that flaps stays open", () => {
  expect(postsOf((n) => (n % 5 === 0 ? [slow()] : []))).toEqual([]);
  expect(postsOf((n) => (n < 200 && n % 20 < 2 ? [slow()] : []))).toEqual([
    "1 warning",
    "7 resolved",
    "21 warning",
    "271 resolved",
  ]);
});

test("alerts: a warning that becomes an error is posted once more", () => {
  const posts = postsOf((n) => [n % 4 === 3 ? { ...slow(), level: "error" } : slow()]);
  expect(posts).toEqual(["1 warning", "3 error"]);
});

test("alerts: what began and ended while the webhook was down is still posted", () => {
  expect(postsOf((n) => (n < 3 ? [slow()] : []), 100)).toEqual(["100 resolved"]);
});

test("alerts: ever new findings are paced, but delay no other kind", () => {
  const full = error("store-full", "full", {});
  const posts = postsOf((n) => [slow(`${n >> 1}`), ...(n >= 100 ? [full] : [])]);
  expect(posts.length).toBeLessThanOrEqual(18);
  expect(posts).toContainEqual(expect.stringMatching(/^101 .*error/));
});

test("alerts: a post is bounded, and names in it stay text", () => {
  const many = Array.from({ length: 999 }, (_, n) => slow(`<!channel> & @here\n*${n}*`));
  const body = JSON.parse(
    postBody(alertOf("etask", unpostedIn(afterRound(afterRound(NO_ALERTS, many), many)))),
  );
  expect(body.mrkdwn).toBe(false);
  expect(body.text).toContain("&lt;!channel&gt; &amp; @\u200bhere *0*");
  expect(body.text).toContain("And 190 more (warning store-slow)");
});

test.each([
  [0, 0, ["ERROR store-full,↳ WARNING store-slow"]],
  [1, 0, ["ERROR store-full,↳ WARNING store-slow"]],
  [0, 3, ["ERROR store-full", "ONGOING store-full,↳ WARNING store-slow"]],
  [3, 0, ["WARNING store-slow", "ERROR store-full,↳ ONGOING store-slow"]],
])("alerts: a cause from round %i is above its consequence from round %i", (from, after, all) => {
  const posts: { text: string; findings: unknown[] }[] = [];
  for (let round = 0, ledger = NO_ALERTS; round < 9; round += 1) {
    const causes = round >= from ? [error("store-full", "full", {})] : [];
    const effect = { ...slow(), ...(round >= from && { causedBy: "full" }) };
    const found = round >= after ? [effect, ...causes] : causes;
    ledger = afterRound(ledgerIn(JSON.parse(JSON.stringify(ledger))), found);
    if (unpostedIn(ledger).length === 0) continue;
    posts.push(JSON.parse(postBody(alertOf("etask", unpostedIn(ledger), ledger.alerts))));
    ledger = afterPost(ledger);
  }
  expect(posts.map(({ text }) => text.match(/(↳ )?[A-Z]+ store-\w+/g)?.join())).toEqual(all);
  expect(posts.flatMap(({ findings }) => findings)).toHaveLength(2);
});

test("alerts: an incident whose tasks were once unsafe to retry stays so", () => {
  const failed = (mayRetry: boolean, since: string) => [
    { ...slow(), [INTERNAL]: { incident: { filter: { name: "pay", since }, mayRetry } } },
  ];
  const [early, late] = ["2027-01-01T00:00:00.000Z", "2027-01-02T00:00:00.000Z"];
  for (const since of [early, late]) {
    const ledger = afterRound(afterRound(NO_ALERTS, failed(false, early)), failed(true, since));
    expect(ledger.alerts[0]?.incident).toEqual({
      filter: { name: "pay", since: early },
      mayRetry: false,
    });
  }
});

test("alerts: one that was stored without its tasks learns them, and a damaged one is dropped", () => {
  const late = warning("task-late", { headline: "late", subject: { kind: "type", name: "a" } }, {});
  const open = afterPost(afterRound(afterRound(NO_ALERTS, [late], 1_000), [late], 2_000));
  expect(open.alerts[0]?.affected).toEqual({ types: ["a"], since: new Date(1_000).toISOString() });
  const stored = (affected: unknown) =>
    ledgerIn(JSON.parse(JSON.stringify({ ...open, alerts: [{ ...open.alerts[0], affected }] })));
  const next = afterRound(stored(undefined), [late], 3_000);
  expect(unpostedIn(next)).toEqual([]);
  expect(next.alerts[0]?.affected?.types).toEqual(["a"]);
  expect(stored({ since: "never" }).alerts).toEqual([]);
});
