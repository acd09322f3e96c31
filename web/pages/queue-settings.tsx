import type { QueueList } from "../../src/client/index.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { TEXT } from "../parts/field-types.ts";
import { type Draft, type Field, FieldForm, fieldText, type Values } from "../parts/fields.tsx";
import { COUNT, DURATION, SIZE } from "../parts/quantity-types.ts";
import { may, past } from "../state.ts";

type Queue = QueueList["rows"][number];
type Settings = Queue["settings"];

/** The hard limit that belongs to a soft one, unless somebody has set another. */
const GRACE_MS = 10_000;

/** Each setting in a field of its own; the names are those of `etask queues set`. */
function fieldsOf({ concurrency, order, timeout, retry, retention, keep }: Settings): Field[] {
  const kept = "the task's setting, or";
  // Saving the default as a value would end the four days of a chosen id.
  const succeededMs = retention?.succeededByDefault ? undefined : retention?.succeededMs;
  return [
    {
      ...{ name: "concurrency", label: "Concurrency per worker", value: concurrency },
      ...{ type: COUNT, empty: "up to the worker's slots" },
    },
    {
      ...{ name: "order", label: "Order", type: TEXT, value: order ?? "sharded" },
      choices: { sharded: "roughly by age (faster)", strict: "strictly by age" },
    },
    {
      ...{ name: "timeout", label: "Timeout per attempt", value: timeout?.softMs },
      ...{ type: DURATION, empty: `${kept} none` },
    },
    {
      ...{ name: "retry.attempts", label: "Maximum attempts", value: retry?.attempts },
      ...{ type: COUNT, empty: `${kept} 1` },
    },
    {
      ...{ name: "retry.delay", label: "Delay before the first retry", value: retry?.delayMs },
      ...{ type: DURATION, empty: "1 s, then doubled" },
    },
    {
      ...{ name: "retention.succeeded", label: "Keep succeeded tasks for" },
      ...{ value: succeededMs, type: DURATION, empty: `${kept} 1 h; 4 d with a chosen id` },
    },
    {
      ...{ name: "retention.failed", label: "Keep all other ended tasks for" },
      ...{ value: retention?.failedMs, type: DURATION, empty: `${kept} 7 d` },
    },
    {
      ...{ name: "keep.count", label: "Maximum number of ended tasks kept", value: keep?.count },
      ...{ type: COUNT, empty: "no limit" },
    },
    {
      ...{ name: "keep.bytes", label: "Maximum size of ended tasks kept", value: keep?.bytes },
      ...{ type: SIZE, empty: "no limit" },
    },
  ];
}

/**
 * The settings in which the user has changed a field; `null` resets one. Parts of them that have no
 * field stay as they are.
 */
function settingsOf(values: Values, changed: Values, { timeout, retry }: Settings): Values {
  const { softMs, hardMs } = timeout ?? {};
  const soft = values.timeout;
  const isOwn = hardMs !== undefined && (softMs === undefined || hardMs !== softMs + GRACE_MS);
  const [succeeded, failed] = [values["retention.succeeded"], values["retention.failed"]];
  const [attempts, delay] = [values["retry.attempts"], values["retry.delay"]];
  const { delayMs: _delay, maxMs, attempts: _attempts, ...others } = retry ?? {};
  const all = {
    concurrency: values.concurrency ?? null,
    order: values.order === "strict" ? "strict" : null,
    timeout: isOwn ? { soft, hard: hardMs } : (soft ?? null),
    retry:
      attempts === undefined && delay === undefined
        ? null
        : { ...others, attempts, delay, ...(maxMs !== undefined && { max: maxMs }) },
    retention: succeeded === undefined && failed === undefined ? null : { succeeded, failed },
    keep: { count: values["keep.count"] ?? null, bytes: values["keep.bytes"] ?? null },
  };
  const touched = Object.keys(changed).map((name) => name.split(".")[0]);
  return Object.fromEntries(Object.entries(all).filter(([name]) => touched.includes(name)));
}

/** The settings that somebody has made. */
export function SettingsFacts({ of: { settings } }: { readonly of: Queue }) {
  const set = fieldsOf(settings).filter(({ value }) => value !== undefined && value !== "sharded");
  if (set.length === 0) return null;
  return (
    <dl class="facts">
      {set.map((field) => (
        <div key={field.name}>
          <dt>{field.label}</dt>
          <dd>{fieldText(field)}</dd>
        </div>
      ))}
    </dl>
  );
}

/** All settings of a queue in one form. */
export function QueueSettings({
  of: { queue, settings, workers, revision },
}: {
  readonly of: Queue;
}) {
  if (!may("configure") || past.value !== undefined) return null;
  const save = (values: Values, { changed, revision: seen }: Draft) => {
    const next = settingsOf(values, changed, settings);
    return actOrSay({ action: "configure", queue, settings: next, revision: seen }, "updated");
  };
  return (
    <details class="edit">
      <summary>Settings</summary>
      <FieldForm fields={fieldsOf(settings)} yes="Save" save={save} revision={revision}>
        {({ concurrency }) =>
          typeof concurrency === "number" && workers > 0
            ? `With ${workers} ${workers === 1 ? "worker" : "workers"}, at most ${concurrency * workers} of its tasks run at once.`
            : "Settings apply to tasks that do not set their own."
        }
      </FieldForm>
    </details>
  );
}
