/** The pages that the overview and the tasks do not need. They load after the first render. */
export { ErrorPage, ErrorsPage } from "./errors.tsx";
export { HealthPage } from "./health.tsx";
export { KindPage, KindsPage } from "./kinds.tsx";
export { LimitPage, LimitsPage } from "./limits.tsx";
export { SchedulePage, SchedulesPage } from "./schedules.tsx";
export { WorkerPage, WorkersPage } from "./workers.tsx";
