/** The pages and forms that the first render does not need. They load after it. */
export { Log } from "../parts/log.tsx";
export { Work } from "../parts/work.tsx";
export { Workflow } from "../parts/workflow.tsx";
export { ActionList } from "./action-log.tsx";
export { ErrorPage, ErrorsPage } from "./errors.tsx";
export { HealthPage } from "./health.tsx";
export { KindPage, KindsPage } from "./kinds.tsx";
export { LimitPage, LimitsPage } from "./limits.tsx";
export { NodePage } from "./node.tsx";
export { NodesPage } from "./nodes.tsx";
export { QueueSettings, SettingsFacts } from "./queue-settings.tsx";
export { confirmRemedy } from "./remedy.ts";
export { Resolve } from "./resolve.tsx";
export { RetryFrom } from "./retry-from.tsx";
export { SchedulePage, SchedulesPage } from "./schedules.tsx";
export { SendSignal } from "./signal.tsx";
export { Streams } from "./streams.tsx";
export { WorkerPage, WorkersPage } from "./workers.tsx";
