/** The question before a retry of many tasks, whether they are selected, matching or a group. */
import { type Signal, signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { countAccepted, summarizeSkipped } from "../../src/broker/retry/skipped.ts";
import type { Act, Acted } from "../../src/client/index.ts";
import { say, skippedText } from "../acting.ts";
import { actOnAll, tryOut } from "../acting-on-many.ts";
import { shortId } from "../ids.ts";
import { withoutFlags } from "../page-wording.ts";
import { askAboutCautioned } from "./cautioned.tsx";
import { confirm } from "./confirm.tsx";
import { tasksText } from "./filters.tsx";

/** Leaves out the tasks that need a check, unless their warnings are accepted. */
const SAFE_ONLY = { skipWarnings: true, skipCautions: true } as const;

interface Question {
  readonly title: string;
  readonly text: string;
  readonly yes: string;
  readonly details?: ComponentChildren;
  readonly isDangerous?: boolean;
}

/** The tasks that a retry can include. */
interface Offer {
  readonly count: number;
  readonly ids: readonly string[];
  /** Not all matching tasks were counted. */
  readonly hasMore: boolean;
}

/** Asks once, and retries the tasks that have no warnings but those which the user has accepted. */
export async function retryMany(request: Act, wordsFor: (offer: Offer) => Question): Promise<void> {
  const trial = await tryOut({ ...request, ...SAFE_ONLY } as Act);
  if (!trial) return;
  const { would, pinned } = trial;
  const { skippedFor = [] } = would;
  const { warned } = summarizeSkipped(skippedFor);
  const count = would.done + warned.count - warned.unlisted;
  if (would.done === 0 && warned.count === 0) {
    say(would, "retried");
    return askAboutCautioned(would);
  }
  const ids = [...would.ids, ...warned.ids];
  const words = wordsFor({ count, ids, hasMore: would.cursor !== undefined });
  const accepted = signal<readonly string[]>([]);
  const answer = await confirm({
    ...words,
    ...(warned.count > 0 && { yes: "Retry", isDangerous: true }),
    details: (
      <>
        {words.details}
        <Warnings would={would} accepted={accepted} />
      </>
    ),
  });
  if (answer === undefined) return;
  await askAboutCautioned(await actOnAll({ ...pinned, accept: accepted.value } as Act, "retried"));
}

/** Each distinct warning, with a box to accept it, and the tasks that stay out in any case. */
function Warnings({
  would: { done, skippedFor = [] },
  accepted,
}: {
  readonly would: Acted;
  readonly accepted: Signal<readonly string[]>;
}) {
  const { warned, mayBeDone } = summarizeSkipped(skippedFor);
  const refused = skippedText({ skippedFor: skippedFor.filter((group) => group.mayBeDone) });
  const choose = (key: string, isAccepted: boolean) => {
    const others = accepted.value.filter((each) => each !== key);
    accepted.value = isAccepted ? [...others, key] : others;
  };
  if (skippedFor.length === 0) return null;
  return (
    <div class="plan warnings">
      {warned.count > 0 && <p>A task is retried only if you accept all of its warnings.</p>}
      {warned.warnings.map(({ key, text, count, example }) => (
        <label key={key}>
          <input type="checkbox" onChange={(event) => choose(key, event.currentTarget.checked)} />
          <span>
            <strong>Accept for {whose(count, example)}:</strong> {withoutFlags(text)}
          </span>
        </label>
      ))}
      {warned.unlisted > 0 && (
        <p>Left out for further warnings: {tasksText(warned.unlisted)}. Retry again to see them.</p>
      )}
      {refused && <p class="bad">{refused}</p>}
      {mayBeDone.warnings.map(({ key, text, count, example }) => (
        <p key={key} class="faint">
          <strong>{whose(count, example)}:</strong> {withoutFlags(text)}
        </p>
      ))}
      {warned.count > 0 && (
        <p aria-live="polite">
          <strong>
            {tasksText(done + countAccepted(skippedFor, accepted.value))} will be retried.
          </strong>
        </p>
      )}
    </div>
  );
}

function whose(count: number, example: string): string {
  return count === 1 ? shortId(example) : `${tasksText(count)}, such as ${shortId(example)}`;
}
