/**
 * A health check for tasks that have recently failed or expired. It reads their index entries (each
 * an `End`), and groups them by `subject`: task type, reason and error. For each group, it asks
 * `why` about the newest task, builds a filter that selects the group's tasks, and chooses advice.
 * The rarest errors of a type share one group without a subject.
 *
 * A `Scene` holds the store, the time of the check, and `see`, which redacts a task for the reader.
 * "Routine" failures are those with `noAlert`, which are not reported.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { groupBy } from "../base/collections/group-by.ts";
import type { EndedSelection } from "../broker/why/fix.ts";
import { because } from "../broker/why/reason.ts";
import type { TaskFailure } from "../task/failure.ts";
import { plainKindOf, withoutRoutine, wordOfKind } from "../task/failure-kind.ts";
import { readOutline } from "../task/read/outline.ts";
import { viewOf } from "../task/read/view.ts";
import { endedAdvice } from "./ended-advice.ts";
import { type End, readBeginnings, readEnds } from "./ends.ts";
import { type AlikeFailures, ERROR_GROUPS_MAX, errorGroups } from "./error-groups.ts";
import { LATELY_MS, type Scene } from "./finding.ts";
import { sampleOf } from "./group-facts.ts";
import { GROUPS_MAX, type Group, withReason } from "./task-groups.ts";

/** Most failed steps of one group whose retries are examined. */
const STEPS_MAX = 4;

/** The groups by type, reason and error. */
export async function ended(scene: Scene): Promise<Group[]> {
  const { store, now } = scene;
  const from = now - LATELY_MS;
  const ends = (await readEnds(store, { from, now })).sort((a, b) => a.at - b.at);
  const alike = [...groupBy(ends, ({ name }) => name).values()]
    .flatMap(groupsOfType)
    .sort((a, b) => b.items.length - a.items.length)
    .slice(0, GROUPS_MAX);
  const earlier = await readBeginnings(store, from, ends);
  const firstOfEachFormerSubject = new Set(
    [...groupBy(ends, formerSubjectOf).values()].map(([first]) => first),
  );
  const groups = await mapConcurrent(alike, async ({ subject, items }) => {
    const [oldest] = items;
    if (!oldest) return [];
    const beganAt = items.reduce(
      (at, end) => Math.min(at, earlier.get(end.subject) ?? at),
      oldest.at,
    );
    const former =
      subject !== undefined && firstOfEachFormerSubject.has(oldest) && formerSubjectOf(oldest);
    const found = await describeGroup(scene, { subject, items }, beganAt);
    return found.map((group) => ({ ...group, ...(former && { formerSubject: former }) }));
  });
  return groups.flat();
}

function groupsOfType(ends: readonly End[]): AlikeFailures<End>[] {
  const groupsOf = (code: End["code"], most: number) =>
    errorGroups(
      ends.filter((end) => end.code === code),
      ({ subject }) => subject,
      most,
    );
  const expired = groupsOf("expired", 1);
  return [...expired, ...groupsOf("failed", ERROR_GROUPS_MAX - expired.length)];
}

/** compat(data): the subject under which 0.7.0 has stored its open alerts. */
function formerSubjectOf({ name, isUnknown, reason, code }: End): string {
  return `${name} ${isUnknown ? "unknown" : (reason ?? code)}`;
}

async function describeGroup(
  scene: Scene,
  { subject, items }: AlikeFailures<End>,
  beganAt: number,
): Promise<Group[]> {
  const [oldest, newest] = [items[0], items.at(-1)];
  if (!oldest || !newest) return [];
  const { id: first, name, code } = newest;
  const failing = code === "failed" ? await sampleOf(scene.store, items) : undefined;
  const counts = { count: items.length, atLeast: items.some(({ more }) => more) };
  const about = { names: [name], subject: subject ?? `${name} others`, first, failing };
  const group = { ...counts, ...about, since: new Date(oldest.at) };
  const ifRemoved = because(code, "It has been removed since");
  const found = await withReason(scene, "failures", group, ifRemoved);
  const since = new Date(beganAt).toISOString();
  const filter = subject === undefined ? { name, since } : await selectionOf(scene, newest, since);
  const isMixed = subject === undefined || selectsRoutine(filter, newest);
  const needsCheck = items.some(({ isUnknown, hasBegun }) => isUnknown || hasBegun);
  const others = await mapConcurrent(isMixed || needsCheck ? [] : atOtherSteps(items), ({ id }) =>
    withReason(scene, "failures", { ...group, first: id }),
  );
  const examples = [...found, ...others.flat()].map(({ reason }) => reason);
  const hasSteps = items.some(({ failure }) => failure?.step !== undefined);
  const advice = endedAdvice({ filter, isMixed, needsCheck, hasSteps }, examples);
  return found.map((each) => ({ ...each, ...advice }));
}

/** One example for each other step at which these workflows failed: their retries may differ. */
function atOtherSteps(ends: readonly End[]): End[] {
  const byStep = groupBy(ends.toReversed(), ({ failure }) => failure?.step ?? "");
  return [...byStep.values()].slice(1, STEPS_MAX).flatMap((own) => own.slice(0, 1));
}

/** A filter without an error also selects the failures of its type that have `noAlert`. */
function selectsRoutine({ reason, error }: EndedSelection, { isBesideRoutine }: End): boolean {
  return Boolean(isBesideRoutine && reason && !error);
}

/**
 * A filter for the tasks that ended like `end`, including future ones. It names the error only if
 * the reader may see it.
 */
async function selectionOf(scene: Scene, end: End, since: string): Promise<EndedSelection> {
  const { name, reason, error } = end;
  if (!reason) return { name, state: "expired", since };
  if (end.isUnknown) return { name, error: "OUTCOME_UNKNOWN", since };
  if (!error || !(await maySeeError(scene, end))) return { name, reason, since };
  return { name, reason, error: end.isBesideRoutine ? withoutRoutine(error) : error, since };
}

/** Whether the reader may see the code or name that tells this end from others. */
async function maySeeError(
  { store, see }: Scene,
  { id, failure, error = "" }: End,
): Promise<boolean> {
  const task = await readOutline(store, id);
  const word = wordOfKind(error);
  const shows = (seen: TaskFailure | undefined): boolean =>
    seen !== undefined &&
    (seen.code === word || seen.name === word || plainKindOf(seen) === error || shows(seen.cause));
  return task !== undefined && shows(see({ ...viewOf(task), error: failure }).error);
}
