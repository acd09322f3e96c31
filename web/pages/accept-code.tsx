/** Accepts the present code for workflows that a divergence has paused, after showing it. */
import { mapConcurrent } from "../../src/base/async/map-concurrent.ts";
import { counted } from "../../src/base/text/counted.ts";
import { firstFew } from "../../src/base/text/first-few.ts";
import { printable } from "../../src/base/text/printable.ts";
import type { RetryManyReport } from "../../src/broker/retry/retry-many.ts";
import {
  byDivergence,
  type DivergedWorkflow,
  type DivergenceGroup,
} from "../../src/client/divergence-groups.ts";
import type { TaskAnswer, TaskQuery, TaskRow } from "../../src/client/index.ts";
import { messageOf, notice } from "../acting.ts";
import { shortId } from "../ids.ts";
import { confirm } from "../parts/confirm.tsx";
import type { MenuItem } from "../parts/menu.tsx";
import { Checks, readPlan } from "../parts/retry-plan.tsx";
import { client, may } from "../state.ts";

/** Unlike its code, the name of an error is shown to users without the right `payloads`. */
const DIVERGED = "ReplayDivergedError";
const REQUESTS_AT_ONCE = 4;
const IDS_SHOWN_MAX = 3;

interface Preview {
  readonly workflows: readonly DivergedWorkflow[];
  /** Says which workflows are left out; empty if there are none. */
  readonly skipped: string;
  readonly warnings?: readonly string[];
  readonly cautions?: readonly string[];
}

/** Whether a divergence has paused this workflow, and the user may accept its code. */
export function mayAcceptCode({ finishedAt, error }: TaskAnswer["task"]): boolean {
  return !finishedAt && error?.name === DIVERGED && may("retry");
}

/** Accepts the code for one workflow, if the user agrees. */
export function acceptCode(task: TaskAnswer["task"]): Promise<void> {
  return review(previewOf([task]));
}

/** The entries for the menu above a list that shows such a workflow. */
export function acceptCodeItems(
  rows: readonly TaskRow[],
  picked: readonly TaskRow[],
  filter: TaskQuery,
): MenuItem[] {
  if (!may("retry") || !rows.some(isDiverged)) return [];
  // The server selects paused workflows by itself, and cannot act on what was found by a text.
  const { tab: _tab, state: _state, text, group, ...selection } = filter;
  const items: MenuItem[] = [];
  if (picked.some(isDiverged)) {
    items.push({ label: "Accept code", run: () => review(previewOf(picked)), isDangerous: true });
  }
  if (!text && !group) {
    const run = () => review(previewMatching(selection));
    items.push({ label: "Accept code for all that match", run, isDangerous: true });
  }
  return items;
}

function isDiverged({ finishedAt, error = "" }: TaskRow): boolean {
  return !finishedAt && error.startsWith(DIVERGED);
}

async function previewOf(tasks: readonly { readonly id: string }[]): Promise<Preview> {
  const refusals: string[] = [];
  const warnings = new Set<string>();
  const cautions = new Set<string>();
  const read = async ({ id }: { readonly id: string }) => {
    try {
      const plan = await readPlan("tasks.retry", { id, acceptCode: true });
      for (const warning of plan.warnings) warnings.add(warning);
      for (const caution of plan.cautions ?? []) cautions.add(caution);
      return plan.divergence ? [{ id, ...plan.divergence }] : [];
    } catch (error) {
      refusals.push(messageOf(error));
      return [];
    }
  };
  const workflows = (await mapConcurrent(tasks, read, REQUESTS_AT_ONCE)).flat();
  return {
    workflows,
    skipped: refusalText(refusals),
    warnings: [...warnings],
    cautions: [...cautions],
  };
}

async function previewMatching(filter: object): Promise<Preview> {
  const workflows: DivergedWorkflow[] = [];
  const refusals: string[] = [];
  const warnings = new Set<string>();
  const cautions = new Set<string>();
  let cursor: string | undefined;
  do {
    const page: RetryManyReport = await client.value.call("tasks.retryMany", {
      filter,
      cursor,
      acceptCode: true,
      dryRun: true,
    });
    workflows.push(...(page.divergences ?? []));
    refusals.push(...(page.refused ?? []).map(({ message }) => message));
    for (const warning of page.warnings ?? []) warnings.add(warning);
    for (const caution of page.cautions ?? []) cautions.add(caution);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return {
    workflows,
    skipped: refusalText(refusals),
    warnings: [...warnings],
    cautions: [...cautions],
  };
}

function refusalText(refusals: readonly string[]): string {
  return refusals.length === 0 ? "" : `${refusals.length} skipped. ${refusals[0]}`;
}

async function review(preview: Promise<Preview>): Promise<void> {
  try {
    const { workflows, skipped, warnings = [], cautions = [] } = await preview;
    if (workflows.length === 0) {
      notice.value = {
        text: skipped || "No matching workflow is paused by a divergence.",
        bad: true,
      };
      return;
    }
    const answer = await confirm({
      title: `Accept the present code for ${counted(workflows.length, "workflow")}?`,
      text:
        "Recorded results stay, and nothing is undone. If the requested step is the recorded " +
        "one under a new name, its work would be done again: deploy it with the option " +
        "formerly instead.",
      details: (
        <div class="plan">
          {byDivergence(workflows).map((group) => (
            <Group key={group.ids[0]} of={group} />
          ))}
          <Checks warnings={warnings} cautions={cautions} />
          {skipped && <p class="faint">{skipped}</p>}
        </div>
      ),
      yes: "Accept code",
      isDangerous: true,
    });
    if (answer !== undefined) await acceptEach(workflows);
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
  }
}

function Group({ of: { divergence, ids } }: { readonly of: DivergenceGroup }) {
  const { requested, recorded, undosAtRisk } = divergence;
  return (
    <div>
      <h3>{firstFew(ids.map(shortId), IDS_SHOWN_MAX)}</h3>
      <dl>
        <dt>Requested step</dt>
        <dd>{printable(requested ?? "none: the code returns")}</dd>
        <dt>Recorded step</dt>
        <dd>{printable(recorded)}</dd>
        <dt>Undos that may be lost</dt>
        <dd class={undosAtRisk.length > 0 ? "bad" : ""}>
          {printable(undosAtRisk.join(", ")) || "none"}
        </dd>
      </dl>
    </div>
  );
}

async function acceptEach(workflows: readonly DivergedWorkflow[]): Promise<void> {
  let [count, isStopped] = [0, false];
  const refusals: string[] = [];
  const stop = () => {
    isStopped = true;
  };
  const done = () => `Accepted the code for ${counted(count, "workflow")}`;
  const accept = async ({ id, ...ifDivergence }: DivergedWorkflow) => {
    if (isStopped) return;
    try {
      await client.value.call("tasks.retry", { id, acceptCode: true, ifDivergence });
      count += 1;
    } catch (error) {
      refusals.push(messageOf(error));
    }
    notice.value = { text: `${done()} so far…`, stop };
  };
  await mapConcurrent(workflows, accept, REQUESTS_AT_ONCE);
  notice.value = { text: `${done()}. ${refusalText(refusals)}`.trim(), bad: refusals.length > 0 };
}
