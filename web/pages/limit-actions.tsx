import { useState } from "preact/hooks";
import { durationText } from "../../src/base/time/duration.ts";
import { rateText } from "../../src/base/time/rate.ts";
import type { LimitAnswer } from "../../src/client/index.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { confirmWith, REASON } from "../parts/confirm.tsx";
import { type Field, FieldForm, type Values } from "../parts/fields.tsx";
import { Modal } from "../parts/modal.tsx";
import { PauseButtons } from "../parts/pause-buttons.tsx";
import { COUNT, DURATION } from "../parts/quantity-types.ts";
import { confirmResume, resume } from "../parts/resume.ts";
import { may, past } from "../state.ts";
import { allowsText, mostWaiting, tasksText, timeText } from "./limit-text.ts";

type Detail = LimitAnswer["limit"];

interface Subject {
  readonly of: Detail;
  /** Only this key. */
  readonly row?: Detail["perKey"][number];
}

/** The actions on a limit, or on one of its keys. */
export function LimitActions(subject: Subject) {
  const { of, row } = subject;
  const [isSetting, setSetting] = useState(false);
  if (past.value !== undefined) return null;
  const { limit } = of;
  const key = row?.key;
  const what = key === undefined ? limit : `${limit} for ${key}`;
  const isForAll = of.keyed && !row;
  const scope = isForAll ? `${limit} for all keys` : what;
  const paused = row ? row.paused : of.paused.find((each) => each.key === undefined);
  const pause = () =>
    confirmWith({
      title: `Pause ${scope}?`,
      text: "Tasks with this limit will not start while it is paused. Running tasks continue.",
      yes: "Pause",
      fields: [
        { name: "for", label: "For how long", type: DURATION, empty: "until it is resumed" },
        REASON,
      ],
      save: (given) => {
        const { for: ms, reason } = given as { readonly for?: number; readonly reason?: string };
        const time = ms === undefined ? undefined : durationText(ms);
        return actOrSay({ action: "pauseLimit", limit, key, for: time, reason }, "is paused");
      },
    });
  const toggle = paused ? "Resume" : "Pause";
  const look = row ? "quiet" : "";
  return (
    <div class="actions">
      {may("configure") && (
        <button
          type="button"
          class={look}
          aria-label={isForAll ? `Set for all keys of ${limit}` : `Set ${what}`}
          onClick={() => setSetting(true)}
        >
          {isForAll ? "Set for all keys" : "Set"}
        </button>
      )}
      {may("pause") &&
        (row ? (
          <button
            type="button"
            class={look}
            aria-label={`${toggle} ${what}`}
            onClick={paused ? () => confirmResume({ limit, key }) : pause}
          >
            {toggle}
          </button>
        ) : (
          <PauseButtons
            of={what}
            isPaused={paused !== undefined}
            pause={pause}
            resume={() => resume({ limit })}
          />
        ))}
      {isSetting && (
        <Modal title={`Set ${scope}`} close={() => setSetting(false)}>
          {(close) => <SetLimit {...subject} close={close} />}
        </Modal>
      )}
    </div>
  );
}

const LABELS = {
  running: "Tasks running at once",
  unfinished: "Tasks in progress at once",
  starts: "Task starts",
  ready: "Tasks per key in a row",
};

/** The number of a limit, and what a new one would mean for those that wait. */
function SetLimit({ of, row, close }: Subject & { readonly close: () => void }) {
  const { limit, kind, budget } = of;
  const { count, perMs } = row ?? of;
  const key = row?.key;
  const fields: readonly Field[] = [
    {
      ...{ name: kind, label: budget ? "Total cost" : LABELS[kind], type: COUNT, value: count },
      ...(key !== undefined && { empty: `default: ${of.count}` }),
    },
    ...(kind === "starts" ? [{ name: "per", label: "in", type: DURATION, value: perMs }] : []),
  ];
  // Without a condition on its revision: any task's 429 response changes the limit, even while the
  // user types.
  const save = async ({ [kind]: number, per }: Values) => {
    const rate = { count: Number(number), perMs: Number(per) };
    const given = kind === "starts" ? rateText(rate) : rate.count;
    const set = { [kind]: number === undefined ? null : given };
    const refusal = await actOrSay({ action: "setLimit", limit, key, number: set }, "updated");
    if (refusal === undefined) close();
    return refusal;
  };
  const waiting = row ? row.waiting : mostWaiting(of);
  const reach =
    of.keyed && !row
      ? "This changes every key that has no override. To change one, find it under Keys. "
      : "";
  return (
    <FieldForm fields={fields} yes="Set" save={save} cancel={close}>
      {({ [kind]: number, per }) => {
        const next = { kind, budget, count: Number(number), perMs: Number(per), waiting };
        const takes = timeText(next);
        if (!takes) return `${reach}Running tasks are not affected.`;
        const whose = of.keyed && !row ? " of the busiest key" : "";
        const now = timeText({ kind, count, perMs, waiting });
        const before =
          now === takes ? "" : `, instead of ${now} with ${allowsText({ ...of, count, perMs })}`;
        return `${reach}Starting the ${tasksText(waiting)}${whose} now waiting takes at least ${takes}${before}.`;
      }}
    </FieldForm>
  );
}
