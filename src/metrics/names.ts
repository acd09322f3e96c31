/** The type, labels and meaning of a metric. */
export interface MetricSpec {
  readonly type: "counter" | "gauge" | "histogram";
  readonly labels: readonly string[];
  readonly help: string;
}

/**
 * Every metric by its name. Those of a process have to be summed up over all processes. Those of
 * the whole store are only reported by the process that leads the Beat, so use their maximum.
 */
export const METRICS = {
  etask_tasks_enqueued_total: {
    type: "counter",
    labels: ["queue", "task", "how"],
    help: "Tasks enqueued by this process; joined means a task with that id or key already existed.",
  },
  etask_attempts_total: {
    type: "counter",
    labels: ["queue", "task", "outcome"],
    help: "Attempts that ended in this process; retry and timeout are followed by another attempt.",
  },
  etask_routine_failures_total: {
    type: "counter",
    labels: ["queue", "task"],
    help: "Those attempts with the outcome failed whose error had noAlert.",
  },
  etask_attempt_duration_seconds: {
    type: "histogram",
    labels: ["queue", "task"],
    help: "Duration of attempts.",
  },
  etask_task_wait_seconds: {
    type: "histogram",
    labels: ["queue", "task"],
    help: "Time from when a task was due until its first attempt started.",
  },
  etask_worker_info: {
    type: "gauge",
    labels: ["name"],
    help: "Always 1; the label holds the name of each worker in this process.",
  },
  etask_worker_slots: {
    type: "gauge",
    labels: [],
    help: "Slots (maximum concurrent tasks) of the workers in this process.",
  },
  etask_worker_busy: {
    type: "gauge",
    labels: [],
    help: "Tasks running on the workers in this process.",
  },
  etask_tasks_rescued_total: {
    type: "counter",
    labels: ["state"],
    help: "Tasks of lost workers that this process requeued or ended.",
  },
  etask_stale_writes_total: {
    type: "counter",
    labels: ["what"],
    help: "Writes that the store refused because the attempt no longer held its task.",
  },
  etask_lease_lost_total: {
    type: "counter",
    labels: ["who"],
    help: "Leases lost by workers and agents in this process.",
  },
  etask_zombies_total: {
    type: "counter",
    labels: [],
    help: "Handlers that kept running after their attempt ended.",
  },
  etask_loop_failures_total: {
    type: "counter",
    labels: ["loop"],
    help: "Errors caught in the background loops of this process.",
  },
  etask_store_call_seconds: {
    type: "histogram",
    labels: ["call", "ok"],
    help: "Duration of store calls.",
  },
  etask_schedule_lateness_seconds: {
    type: "histogram",
    labels: [],
    help: "Time from when a schedule's run was due until its task was enqueued.",
  },
  etask_schedule_skipped_total: {
    type: "counter",
    labels: ["why"],
    help: "Schedule runs that were skipped.",
  },
  etask_queue_waiting: {
    type: "gauge",
    labels: ["queue"],
    help: "Tasks waiting for a worker.",
  },
  etask_queue_oldest_seconds: {
    type: "gauge",
    labels: ["queue"],
    help: "Wait of the oldest waiting task, idle tasks excluded (a lower bound in long queues).",
  },
  etask_queue_running: {
    type: "gauge",
    labels: ["queue"],
    help: "Running tasks (a lower bound when more than 2,000 run across all queues).",
  },
  etask_queue_workers: {
    type: "gauge",
    labels: ["queue"],
    help: "Live workers that serve the queue.",
  },
  etask_queue_slots: {
    type: "gauge",
    labels: ["queue"],
    help: "Slots (maximum concurrent tasks) of the workers that serve the queue.",
  },
  etask_queue_paused_seconds: {
    type: "gauge",
    labels: ["queue"],
    help: "How long the queue has been paused; 0 if it is not paused.",
  },
  etask_queue_only_paused: {
    type: "gauge",
    labels: ["queue"],
    help: "1 if all of the queue's waiting tasks wait for a paused task type, else 0.",
  },
  etask_type_paused_seconds: {
    type: "gauge",
    labels: ["task"],
    help: "How long the task type has been paused. Only paused types have a series.",
  },
  etask_queue_failed_kept: {
    type: "gauge",
    labels: ["queue"],
    help: "Failed tasks kept in the store (dead letters).",
  },
  etask_workers_held_back: {
    type: "gauge",
    labels: ["reason"],
    help: "Workers with a slot free for a second or more while a task was waiting, by reason.",
  },
  etask_limit_waiting: {
    type: "gauge",
    labels: ["limit"],
    help: "Waiting tasks that have this limit, whatever they are waiting for.",
  },
  etask_limit_used: {
    type: "gauge",
    labels: ["limit"],
    help: "Permits of the limit in use, across all keys.",
  },
  etask_tasks_scheduled: {
    type: "gauge",
    labels: [],
    help: "Tasks scheduled for later.",
  },
  etask_agents: { type: "gauge", labels: [], help: "Live agents." },
  etask_beat_leading: {
    type: "gauge",
    labels: [],
    help: "1 if this process is the Beat leader, otherwise 0.",
  },
  etask_findings: {
    type: "gauge",
    labels: ["code", "severity", "queue"],
    help: "Problems that need attention, as etask doctor lists them.",
  },
  etask_store_used_bytes: { type: "gauge", labels: [], help: "Space used by the store." },
  etask_store_quota_bytes: {
    type: "gauge",
    labels: [],
    help: "Size at which the store refuses writes.",
  },
  etask_store_accepting: {
    type: "gauge",
    labels: [],
    help: "1 while new tasks are accepted, 0 while the store is nearly full.",
  },
} as const;

/** The name of a metric. */
export type MetricName = keyof typeof METRICS;
