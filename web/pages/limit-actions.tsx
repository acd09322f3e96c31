import { useState } from "preact/hooks";
import type { LimitAnswer } from "../../src/client/index.ts";
import { act, actOrSay } from "../acting.ts";
import { confirmWith } from "../parts/confirm.tsx";
import { type Field, FieldForm, TIMES, type Values } from "../parts/fields.tsx";
import { Modal } from "../parts/modal.tsx";
import { may, past } from "../state.ts";
import { allowsText, mostWaiting, tasksText, timeText } from "./limit-text.ts";

type Detail = LimitAnswer["limit"];

interface Subject {
  readonly of: Detail;
  /** Only this key. */
  readonly row?: Detail["perKey"][number];
  readonly runMs: number | undefined;
}

/** The actions on a limit, or on one of its keys. */
export function LimitActions(subject: Subject) {
  const { of, row } = subject;
  const [isSetting, setSetting] = useState(false);
  if (past.value !== undefined) return null;
  const { limit } = of;
  const key = row?.key;
  const what = key === undefined ? limit : `${limit} for ${key}`;
  const paused = row ? row.paused : of.paused.find((each) => each.key === undefined);
  const pause = async () => {
    const given = await confirmWith({
      title: `Pause ${what}?`,
      text: "No task that needs it starts meanwhile. What runs goes on.",
      yes: "Pause",
      fields: ["For how long, as in 30s; empty: until it is resumed", "Reason, for others"],
    });
    if (!given) return;
    const [time = "", reason] = given;
    act({ action: "pauseLimit", limit, key, for: time.trim(), reason }, "is paused");
  };
  const look = row ? "quiet" : "";
  return (
    <div class="actions">
      {may("configure") && (
        <button
          type="button"
          class={look}
          aria-label={`Set ${what}`}
          onClick={() => setSetting(true)}
        >
          Set
        </button>
      )}
      {may("pause") &&
        (paused ? (
          <button
            type="button"
            class={look || "strong"}
            aria-label={`Resume ${what}`}
            onClick={() => act({ action: "resumeLimit", limit, key }, "goes on")}
          >
            Resume
          </button>
        ) : (
          <button type="button" class={look} aria-label={`Pause ${what}`} onClick={pause}>
            Pause
          </button>
        ))}
      {isSetting && (
        <Modal title={`Set ${what}`} close={() => setSetting(false)}>
          {(close) => <SetLimit {...subject} close={close} />}
        </Modal>
      )}
    </div>
  );
}

const LABELS = {
  running: "Tasks that run at once",
  unfinished: "Tasks that are under way at once",
  starts: "Tasks that start",
  ready: "Tasks of a key in a row",
};

/** The number of a limit, and what a new one would mean for those that wait. */
function SetLimit({ of, row, runMs, close }: Subject & { readonly close: () => void }) {
  const { limit, kind } = of;
  const { count, perMs } = row ?? of;
  const key = row?.key;
  const fields: readonly Field[] = [
    {
      ...{ name: kind, label: LABELS[kind], value: count },
      ...(key !== undefined && { empty: `as all others: ${of.count}` }),
    },
    ...(kind === "starts" ? [{ name: "per", label: "in", value: perMs, units: TIMES }] : []),
  ];
  // Without a condition on its revision: any task's 429 response changes the limit, even while the
  // user types.
  const save = async ({ [kind]: number, per }: Values) => {
    const isBack = key !== undefined && number === undefined;
    const given =
      kind === "starts"
        ? `${number ?? ""}/${typeof per === "number" ? per / 1_000 : (per ?? "")}s`
        : (number ?? "");
    const set = { [kind]: isBack ? null : given };
    const refusal = await actOrSay({ action: "setLimit", limit, key, number: set }, "is set");
    if (refusal === undefined) close();
    return refusal;
  };
  const waiting = row ? row.waiting : mostWaiting(of);
  return (
    <FieldForm fields={fields} yes="Set" save={save} cancel={close}>
      {({ [kind]: number, per }) => {
        const next = { kind, count: Number(number), perMs: Number(per), waiting, runMs };
        const takes = timeText(next);
        if (!takes) return "Running tasks are not affected.";
        const whose = of.keyed && !row ? " of the key with most" : "";
        const now = timeText({ kind, count, perMs, waiting, runMs });
        const before =
          now === takes ? "" : `, instead of ${now} with ${allowsText({ ...of, count, perMs })}`;
        return `The ${tasksText(waiting)}${whose} that wait have started in ${takes} at the earliest${before}.`;
      }}
    </FieldForm>
  );
}
