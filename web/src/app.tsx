// The frame around all screens: navigation, the notice about a lost connection, and the sign-in.
import { useEffect, useLayoutEffect } from "preact/hooks";
import { announcement } from "./components/basics";
import { Toasts } from "./components/undo";
import { when } from "./format";
import { Bar, TabBar } from "./frame/bar";
import { connect, eventsOf, isStale, staleSince, useResource } from "./live";
import { loadMe } from "./me";
import { navigate, path } from "./router";
import { screens } from "./screens";
import { SignIn } from "./screens/signin";
import { session } from "./session";

export function App() {
  const user = session.value?.user;
  if (!session.value) return null; // the answer arrives within milliseconds
  return user ? <Frame key={user} /> : <SignIn />;
}

function Frame() {
  useEffect(connect, []);
  useResource(loadMe, [], { changedBy: eventsOf("member.", "workspace.") });
  const [first = ""] = path.value;
  const screen = screens.find((candidate) => candidate.path === first) ?? screens[0];
  useLayoutEffect(() => {
    document.title = `${screen.title} · berth`;
  }, [path.value.join("/")]);
  return (
    <>
      <Bar current={screen} onFind={() => navigate("instances")} />
      {isStale.value && (
        <p class="notice" role="status">
          <b>No connection to berth since {when(staleSince.value)}.</b> Runs go on. This page shows what was known then, and tries again every few seconds.
        </p>
      )}
      <main class={`${screen.isWide ? "" : "column"} ${isStale.value ? "stale" : ""}`}>
        <screen.view key={path.value.join("/")} />
      </main>
      <TabBar current={screen} />
      <Toasts />
      <p class="hidden-text" aria-live="polite">
        {announcement}
      </p>
    </>
  );
}
