/**
 * Builds the list of problems on the dashboard's overview. It runs the health checks, and converts
 * each warning or error (a `Finding`) into a `Concern`: the same content as whole sentences, with a
 * link to the relevant dashboard page. If the query asks for a past moment (`at`), the checks of
 * servers and clocks are left out.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Concern } from "../../client/overview-answer.ts";
import { checkWork, type DiagnoseOptions, problemsIn } from "../../diagnosis/diagnose.ts";
import { type Finding, INTERNAL } from "../../diagnosis/finding.ts";
import { checkServers } from "../../diagnosis/servers.ts";
import { checkSpace } from "../../diagnosis/space.ts";
import { labelPart } from "../../task/read/label.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { listOf } from "./concern-list.ts";
import type { ViewDeps } from "./view.ts";

/** The pages with the details of each check. */
const PAGES: Readonly<Record<string, string>> = {
  workers: "workers",
  running: "workers",
  agents: "nodes",
  retries: "errors",
  failures: "errors",
  schedules: "schedules",
};

/** Everything that needs attention, the worst first. */
export async function concernsOf(
  deps: ViewDeps,
  read: Pick<DiagnoseOptions, "work" | "times">,
): Promise<readonly Concern[]> {
  const { store, app, clock, query, redact: see } = deps;
  const isPast = query.has("at");
  const findings = await checkWork(store, () => (isPast ? deps.now : clock.now()), {
    see,
    ...read,
  });
  const problems = problemsIn([
    ...(isPast ? [] : await checkServers(app.checkedStore, clock)),
    // The time of a past revision is known too roughly to compare clocks with it.
    ...findings.filter(({ check }) => !isPast || check !== "clocks"),
    ...(await checkSpace(app.checkedStore, deps.now)),
  ]);
  return mapConcurrent(problems, async (finding) => ({
    ...concernOf(finding),
    ...(await labelOfExample(deps, finding)),
  }));
}

/** The label of the finding's task, such as the name of a job, if the reader may see it. */
async function labelOfExample({ store, redact }: ViewDeps, finding: Finding) {
  if (finding.task === undefined || !finding[INTERNAL]?.hasLabel) return {};
  // A task that is damaged or cannot be decoded keeps its card.
  const task = await readTask(store, finding.task).catch(() => undefined);
  return labelPart(task && redact(viewOf(task)));
}

function sentenceOf(message: string, { code }: Finding): string {
  // The name of a task type keeps its case.
  const start = code === "slowdown" ? message.charAt(0) : message.charAt(0).toUpperCase();
  return withPeriod(`${start}${message.slice(1)}`);
}

function withPeriod(text: string): string {
  return text.endsWith(".") ? text : `${text}.`;
}

/** The page with the details of a finding, if its kind has one. */
function pageOf({ code, check, subject }: Finding): string | undefined {
  if (code === "expired") return "tasks?tab=all&state=expired";
  // Only the statistics of their type show these tasks.
  if (code === "failures-not-kept") return `kind/${encodeURIComponent(subject?.name ?? "")}`;
  return PAGES[check];
}

function concernOf(finding: Finding): Concern {
  const { key = "", level, check, message, advice, since, reason, queue, task, dismiss } = finding;
  const text = sentenceOf(message, finding);
  const headline = sentenceOf(finding.headline ?? message, finding);
  const cause = finding.cause && withPeriod(finding.cause);
  const brief = cause ? `${headline} ${cause}` : headline;
  const singleTask =
    finding.subject?.count === 1 || finding.subject?.kind === "task" ? task : undefined;
  const subject = reason?.limit ? ["limit", reason.limit.name] : queue && ["queue", queue];
  const example = !reason && task !== undefined ? `task/${encodeURIComponent(task)}` : undefined;
  const link =
    example ?? pageOf(finding) ?? (subject ? subject.map(encodeURIComponent).join("/") : "health");
  return {
    key,
    level: level === "error" ? "error" : "warning",
    check,
    text,
    severity: finding.severity,
    subject: finding.subject,
    headline,
    cause,
    details: finding.details?.map(withPeriod),
    hint: finding.hint,
    caution: finding.caution,
    commandTemplate: finding.commandTemplate,
    list: listOf(finding),
    task: singleTask,
    advice,
    link,
    ...(finding.command && { command: finding.command }),
    ...(brief !== text && { brief }),
    ...(finding.fix && { remedy: finding.fix }),
    since: since?.toISOString(),
    reason,
    queue,
    dismiss,
    code: finding.code,
    causedBy: finding.causedBy,
  };
}
