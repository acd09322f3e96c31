import { expect, test } from "vitest";
import { type Finding, INTERNAL } from "../../diagnosis/finding.ts";
import { VALUE_BYTES_MAX } from "../../store/limits.ts";
import { type AlertLedger, afterPost, afterRound, NO_ALERTS, unpostedIn } from "./ledger.ts";
import { alertOf } from "./post-text.ts";

/** A failed undo of one task, with these parts replaced. */
function undoOf(id: string, parts: Partial<Finding> = {}): Finding {
  const { hint = "Run the undos again.", command = `etask tasks retry ${id}` } = parts;
  return {
    level: "error",
    check: "tasks",
    code: "undo-failed",
    key: id,
    message: "The whole text, with its details",
    headline: `task ${id} could not be undone`,
    cause: "Error (EMFILE)",
    details: ["A detail"],
    subject: { kind: "task", name: id },
    advice: `${hint.slice(0, -1)}: ${command}`,
    hint,
    command,
    ...parts,
  };
}

function afterRounds(count: number, findings: readonly Finding[], ledger = NO_ALERTS): AlertLedger {
  return count === 0 ? ledger : afterRounds(count - 1, findings, afterRound(ledger, findings));
}

const postOf = (ledger: AlertLedger) => alertOf("etask", unpostedIn(ledger), ledger.alerts);
const linesOf = (ledger: AlertLedger) => postOf(ledger).text.split("\n").slice(1);
const linesAbout = (...findings: Finding[]) => linesOf(afterRounds(2, findings));

test("a post has three sentences, then the caution, then one command", () => {
  const finding = undoOf("a", {
    caution: "Its hook runs again.",
    advice: "Its hook runs again. Run the undos again, or run: etask tasks resolve a --result JSON",
    commandTemplate: "etask tasks resolve a --result JSON",
    command: "etask tasks tree a",
  });
  expect(linesAbout(finding)).toEqual([
    "ERROR undo-failed: task a could not be undone. Cause: Error (EMFILE). Next: Run the undos again",
    "    Caution: Its hook runs again.",
    "    Or run: etask tasks resolve a --result JSON",
  ]);
});

test("alike findings share a paragraph, beneath the finding that explains them", () => {
  const undos = [..."abcde"].map((id) => undoOf(id, { causedBy: "release" }));
  const release = undoOf("release", { code: "failures-on-release", headline: "v2 fails" });
  const ledger = afterRounds(2, [undoOf("other", { cause: "Error (EPIPE)" }), ...undos, release]);
  expect(linesOf(ledger)).toEqual([
    expect.stringMatching(/^ERROR failures-on-release: v2 fails/),
    "    Run: etask tasks retry release",
    expect.stringMatching(/^ {4}↳ ERROR undo-failed: task a could not be undone\. Cause/),
    "        Also: task b could not be undone; task c could not be undone; and others (5 tasks in all)",
    "        For the first only, run: etask tasks retry a",
    "        To list them all, run: etask findings list",
    "        For the commands of the others, run: etask doctor",
    expect.stringMatching(/^ERROR undo-failed: task other .*EPIPE/),
    "    Run: etask tasks retry other",
  ]);
  expect(postOf(ledger).findings).toHaveLength(7);
});

test.each([{ caution: "It pays again." }, { hint: "Check what it did." }])(
  "a finding with other advice keeps its own paragraph: %o",
  (parts) => {
    const lines = linesAbout(undoOf("a"), undoOf("b", parts));
    expect(lines.filter((line) => line.startsWith("ERROR"))).toHaveLength(2);
  },
);

test("a finding that only counts further tasks joins their paragraph, but never heads it", () => {
  const { hint: _, ...more } = undoOf("more", { subject: { kind: "task", count: 15 } });
  expect(linesAbout(undoOf("a"), more)[1]).toMatch(/Also: .* \(16 tasks in all\)$/);
  expect(linesAbout(more, undoOf("a"))).toContainEqual(expect.stringMatching(/task a .* Next: /));
});

test("a new member of a posted paragraph is posted", () => {
  const posted = afterPost(afterRounds(2, [undoOf("a"), undoOf("b")]));
  expect(linesOf(afterRounds(8, [undoOf("a"), undoOf("b"), undoOf("c")], posted))).toEqual([
    expect.stringMatching(/^ERROR undo-failed: task c /),
    "    Run: etask tasks retry c",
  ]);
});

test("a paragraph about several types counts and lists the tasks of all", () => {
  const failed = (name: string, count: number, since: string) =>
    undoOf(name, {
      code: "failed",
      subject: { kind: "type", name, count },
      [INTERNAL]: { incident: { filter: { name, since }, mayRetry: true } },
    });
  const lines = linesAbout(failed("mail", 3, "2030-01-02"), failed("sms", 4, "2030-01-01"));
  expect(lines[1]).toMatch(/\(7 tasks in all\)$/);
  expect(lines[3]).toMatch(/tasks list --name mail --name sms --state failed --since 2030-01-01$/);
});

test("the end of a problem neither states it nor advises, even if it was never posted", () => {
  const open = afterRounds(2, [undoOf("a"), undoOf("b")]);
  for (const ledger of [open, afterPost(open)]) {
    expect(linesOf(afterRounds(6, [], ledger))).toEqual([
      'RESOLVED undo-failed: no longer the case: "task a could not be undone"',
      '    Also: "task b could not be undone" (2 tasks in all)',
    ]);
  }
});

test("ended alerts share a paragraph, although only the first names their leftovers", () => {
  const ledger = afterRounds(6, [], afterPost(afterRounds(2, [undoOf("a"), undoOf("b")])));
  const alerts = ledger.alerts.map((alert, index) =>
    index > 0 ? alert : { ...alert, message: `${alert.message}. 2 tasks are still failed` },
  );
  expect(linesOf({ ...ledger, alerts })).toEqual([
    expect.stringMatching(/^RESOLVED .*"task a could not be undone"\. 2 tasks are still failed$/),
    '    Also: "task b could not be undone" (2 tasks in all)',
  ]);
});

test("long names displace neither the step nor the caution, and cut no command", () => {
  const name = `"${"步 ".repeat(500)}"`;
  const [first, caution, command] = linesAbout(
    undoOf("a", {
      headline: `the step ${name} is paused`,
      cause: `It requests ${name} in place of ${name} now`,
      hint: `If ${name} was renamed, deploy it with formerly: [${name}].`,
      caution: `A rollback repeats ${name} for all.`,
      command: `etask tasks retry a --from ${name} --dry-run`,
    }),
  );
  expect(first).toMatch(
    /" is paused\. .* in place of .* now\. .* was renamed, .*formerly: \[".*"]$/,
  );
  expect(caution).toMatch(/Caution: A rollback repeats ".*" for all\.$/);
  expect(command).toBe("    For the full advice, run: etask doctor");
});

test.each([390, 490, 1_390, 1_580, 9_000])(
  "a full ledger fits into one value, and its post into a chat: parts of %i bytes",
  (bytes) => {
    const words = (most: number) => "步 ".repeat(Math.min(bytes, most) / 4);
    const findings = Array.from({ length: 300 }, (_, n) =>
      undoOf(`${n}`, {
        headline: words(9_000),
        cause: `${n} ${words(9_000)}`,
        hint: words(1_390),
        caution: words(390),
        command: words(9_000),
        task: "i".repeat(200),
        [INTERNAL]: { types: [..."abcde"].map((letter) => letter.repeat(100)) },
      }),
    );
    const ledger = afterRounds(2, findings);
    expect(Buffer.byteLength(JSON.stringify(ledger))).toBeLessThan(VALUE_BYTES_MAX);
    const { text } = postOf(ledger);
    expect(Buffer.byteLength(text)).toBeLessThan(16_384);
    const listed = text.match(/^ERROR .*Next: /gm)?.length ?? 0;
    expect(listed).toBeGreaterThan(2);
    expect(text).toContain(`And ${200 - listed} more`);
  },
);
