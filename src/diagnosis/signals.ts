import { counted } from "../base/text/counted.ts";
import { aboutTask, withoutStep, withRemedy } from "../broker/why/reason.ts";
import { whyUnread } from "../broker/why/why-unread.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { UNREAD_RANGE } from "../task/keys/signal-keys.ts";
import { readOutline } from "../task/read/outline.ts";
import { type CheckContext, type Finding, warning } from "./finding.ts";
import { adviceOfReason } from "./reason-advice.ts";

/** Most tasks that are examined. */
const TASKS_MAX = 50;

/**
 * A health check for tasks that ended without reading signals that `signalOrStart` sent them. Such
 * tasks are listed in an index. Returns one warning for each task type, with an example task.
 */
export async function checkUnreadSignals({ store }: CheckContext): Promise<Finding[]> {
  const { entries, more } = await store.range(UNREAD_RANGE, { limit: TASKS_MAX });
  const found = await readBounded(store, entries, async ({ key }, store) => {
    const task = await readOutline(store, key.slice(UNREAD_RANGE.start.length));
    return task ? (await whyUnread(store, task)).map((reason) => ({ task, reason })) : [];
  });
  return [...Map.groupBy(found.flat(), ({ task }) => task.spec.name)].flatMap(([name, ofType]) => {
    if (!ofType[0]) return [];
    const { task, reason } = ofType[0];
    const tasks = `${more ? "at least " : ""}${counted(ofType.length, `${name} task`)}`;
    const statement = {
      headline: `${tasks} left signals unread`,
      details: [aboutTask(task.id, withoutStep(reason).text)],
      subject: { kind: "type", name, count: ofType.length },
    } as const;
    const advice = adviceOfReason(withRemedy(reason, `etask tasks why ${task.id}`));
    const finding = warning("signals-unread", statement, advice);
    return { ...finding, key: `signals ${name}`, task: task.id, reason };
  });
}
