// The page: its head, and the view that the address names.

import { type JSX, render } from "preact";
import { useEffect } from "preact/hooks";
import { ClusterView } from "./cluster";
import { EventsView } from "./events";
import { JobView } from "./job";
import { JobsView } from "./jobs";
import { press } from "./keys";
import { LendingView } from "./lending";
import { type Live, useLive } from "./live";
import { NodeView } from "./node";
import { NodesView } from "./nodes";
import { Fault } from "./parts";
import { QueueView } from "./queue";
import { RolesView } from "./roles";
import { type Route, VIEWS, useRoute } from "./route";
import { TaskView } from "./task";
import { TasksView } from "./tasks";

const clock = (at: number): string => new Date(at).toLocaleTimeString();

function Head({ live, path }: { live: Live; path: string }): JSX.Element {
  const state = live.broken ? "broken" : live.cluster ? "live" : "";
  return (
    <header>
      <a href="#/" class="brand">
        Headroom
      </a>
      <nav aria-label="Views">
        {VIEWS.map(([label, paths]) => (
          <a key={label} href={`#/${paths[0]}`} aria-current={paths.includes(path) ? "page" : undefined}>
            {label}
          </a>
        ))}
      </nav>
      <span class={`stream ${state}`}>{live.broken ? "not connected" : live.cluster ? "live" : "connecting"}</span>
      {live.reader && <span class="who">{live.reader.who}</span>}
      {live.reader?.may_sign_out && (
        <button type="button" onClick={signOut}>
          Sign out
        </button>
      )}
    </header>
  );
}

/** The allocator closes the session's connections, so the answer may get lost. The next page says how it went. */
function signOut(): void {
  const showOutcome = (): void => location.assign("/sign-out");
  fetch("/sign-out", { method: "POST" }).then(showOutcome, showOutcome);
}

function Notices({ live }: { live: Live }): JSX.Element {
  return (
    <div aria-live="polite">
      {live.broken && (
        <Fault>
          The allocator does not answer since {clock(live.broken)}.{live.cluster && " All metrics are older."} This page
          tries again every second.
        </Fault>
      )}
      {live.isOld && <Fault>The allocator has a newer web UI than this one: reload it.</Fault>}
      {live.reader?.warning && <Fault>{live.reader.warning}</Fault>}
      {live.cluster?.troubles.map((trouble) => (
        <Fault key={trouble}>{trouble}</Fault>
      ))}
    </div>
  );
}

function View({ live, route }: { live: Live; route: Route }): JSX.Element | null {
  const { cluster, reader } = live;
  const [name = "", first = "", second = ""] = route.path;
  const step = cluster?.step ?? 0;
  switch (name) {
    case "jobs":
      return <JobsView query={route.query} step={step} />;
    case "job":
      return <JobView key={first} number={first} query={route.query} step={step} />;
    case "lending":
      return cluster && <LendingView cluster={cluster} reader={reader} query={route.query} />;
    case "queue":
      return <QueueView query={route.query} step={step} />;
    case "roles":
      return <RolesView query={route.query} step={step} />;
    case "events":
      return <EventsView query={route.query} step={step} />;
    case "tasks":
      return <TasksView query={route.query} step={step} />;
    case "task":
      return <TaskView key={first + second} framework={first} id={second} start={route.query.get("start") ?? ""} step={step} />;
    case "nodes":
      return <NodesView query={route.query} step={step} />;
    case "node":
      return <NodeView key={first} id={first} reader={reader} step={step} />;
    default:
      return cluster && <ClusterView cluster={cluster} reader={reader} />;
  }
}

function Page(): JSX.Element {
  const live = useLive();
  const route = useRoute();
  useEffect(() => {
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
  return (
    <>
      <Head live={live} path={route.path[0] ?? ""} />
      <Notices live={live} />
      <main class={live.broken ? "old" : ""}>
        <View live={live} route={route} />
      </main>
      <footer>
        <kbd>1</kbd> to <kbd>{VIEWS.length}</kbd> views <kbd>/</kbd> search <kbd>j</kbd> <kbd>k</kbd> rows <kbd>n</kbd> <kbd>p</kbd> pages
      </footer>
    </>
  );
}

const root = document.getElementById("page");
if (root) {
  root.replaceChildren();
  render(<Page />, root);
}
