/** Carries out the remedy of a finding, with the question that its own page would ask. */

import type { Concern } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { ask } from "../answers.ts";
import { RETRY } from "../parts/bulk.tsx";
import { actOnMatching } from "../parts/bulk-matching.ts";
import { confirm } from "../parts/confirm.tsx";
import { confirmResume } from "../parts/resume.ts";
import { retryTask } from "../parts/retry-plan.tsx";
import { confirmDrain } from "./nodes.tsx";

/** It always asks first, because a card can change under the pointer. */
export async function confirmRemedy(remedy: NonNullable<Concern["remedy"]>): Promise<void> {
  switch (remedy.action) {
    case "retry": {
      const { task } = await ask("task", { id: remedy.task });
      return retryTask(task, { alwaysAsks: true, isDangerous: remedy.dangerous });
    }
    case "retryMany":
      return actOnMatching(remedy.filter, RETRY, remedy.dangerous);
    case "drainAgent":
    case "resumeAgent":
      return confirmDrain(remedy.agent, remedy.action === "resumeAgent");
    case "resumeType":
      return confirmResume({ name: remedy.name });
    case "resumeSchedule": {
      const { schedule } = remedy;
      const text = "It creates tasks again.";
      const sure = await confirm({ title: `Resume ${schedule}?`, text, yes: "Resume" });
      if (sure !== undefined) await act({ action: "resumeSchedule", schedule }, "resumed");
    }
  }
}
