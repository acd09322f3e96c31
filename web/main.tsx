import { effect } from "@preact/signals";
import { Fragment, render } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { secondary } from "./pages/loaded.ts";
import { OverviewPage } from "./pages/overview.tsx";
import { QueuesPage } from "./pages/queues.tsx";
import { TaskPage } from "./pages/task.tsx";
import { TasksPage } from "./pages/tasks.tsx";
import { Beside } from "./parts/beside.tsx";
import { Confirm } from "./parts/confirm.tsx";
import { Shell } from "./parts/shell.tsx";
import { cameBack } from "./scroll-position.ts";
import { route, session } from "./state.ts";

function Page() {
  const { page, name } = route.value;
  const shown = primaryPage(page, name) ?? secondaryPage(page, name);
  // After following a link, screen readers announce the new page. This happens before the page is
  // painted, or it could take the focus from a field in which somebody has begun to type.
  useLayoutEffect(() => {
    document.getElementById("heading")?.focus({ preventScroll: true });
    if (!cameBack()) scrollTo(0, 0);
  }, [page, name, shown === null]);
  // No draft or selection moves on to the page of another subject.
  return <Fragment key={`${page}/${name}`}>{shown}</Fragment>;
}

function primaryPage(page: string, name: string) {
  switch (page) {
    case "overview":
      return <OverviewPage />;
    case "tasks":
      return <TasksPage />;
    case "task":
      return <TaskPage id={name} />;
    case "queues":
      return <QueuesPage />;
    default:
      return undefined;
  }
}

function secondaryPage(page: string, name: string) {
  const pages = secondary.value;
  if (!pages) return null;
  if (pages === "failed") return <p role="alert">This page did not load. Reload to try again.</p>;
  switch (page) {
    case "errors":
      return <pages.ErrorsPage />;
    case "error":
      return <pages.ErrorPage group={name} />;
    case "queue":
      return <pages.QueuePage name={name} />;
    case "limits":
      return <pages.LimitsPage />;
    case "limit":
      return <pages.LimitPage name={name} />;
    case "schedules":
      return <pages.SchedulesPage />;
    case "schedule":
      return <pages.SchedulePage name={name} />;
    case "workers":
      return <pages.WorkersPage />;
    case "worker":
      return <pages.WorkerPage id={name} />;
    case "nodes":
      return <pages.NodesPage />;
    case "node":
      return <pages.NodePage name={name} />;
    case "kinds":
      return <pages.KindsPage />;
    case "kind":
      return <pages.KindPage name={name} />;
    case "health":
      return <pages.HealthPage />;
    default:
      return <OverviewPage />;
  }
}

effect(() => {
  const { page, name } = route.value;
  // The name of a group of errors is not for people.
  document.title = [page === "error" ? page : name || page, session.value?.label, "etask"]
    .filter(Boolean)
    .join(" · ");
});

const container = document.getElementById("app");
if (container) {
  render(
    <Shell>
      <Page />
      <Beside />
      <Confirm />
    </Shell>,
    container,
  );
}

// At once, so that every page works even if the server goes away later.
import("./pages/secondary.ts").then(
  (pages) => {
    secondary.value = pages;
  },
  () => {
    secondary.value = "failed";
  },
);
