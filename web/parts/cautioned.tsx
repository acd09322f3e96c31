/** Asks about the tasks that a bulk retry has left out, because their work may be done. */
import { counted } from "../../src/base/text/counted.ts";
import type { Acted } from "../../src/client/index.ts";
import { actOnAll } from "../acting-on-many.ts";
import { shortId } from "../ids.ts";
import { linkToTask } from "../state.ts";
import { confirm } from "./confirm.tsx";

/** The most tasks that one request may name. The dialog lists all of them. */
const ASKED_MAX = 1_000;

/** Retries them if the user insists, except those that have changed, as by a resolve. */
export async function askAboutCautioned(acted: Acted | undefined): Promise<void> {
  const tasks = (acted?.cautioned ?? []).slice(0, ASKED_MAX);
  if (tasks.length === 0) return;
  const answer = await confirm({
    title: `The work of ${counted(tasks.length, "task")} may be done already`,
    text:
      "A task or step with atMostOnce had begun, a result was refused, or a cancelled handler " +
      "had not stopped, so a retry could do the work twice. Open each task and check. If its " +
      "work is done, press Resolve there.",
    details: (
      <ul class="plan">
        {tasks.map(({ id }) => (
          <li key={id}>
            <a href={linkToTask(id)}>{shortId(id)}</a>
          </li>
        ))}
      </ul>
    ),
    // This dialog follows another one, so a double click must not answer it.
    typed: String(tasks.length),
    yes: "Retry anyway",
    no: "Don’t retry",
    isDangerous: true,
  });
  if (answer === undefined) return;
  await actOnAll({ action: "retry", tasks, force: true, skipWarnings: true }, "retried");
}
