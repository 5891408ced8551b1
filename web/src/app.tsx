// The root component. It shows the sign-in screen, or the current screen with navigation, search and notices.
import { useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect } from "preact/hooks";
import { StopQuestion } from "./components/stop";
import { announcement, Toasts } from "./components/toasts";
import { Bar, EmptyBar, TabBar } from "./frame/bar";
import { Find } from "./frame/find";
import { RefusedCode, StaleNotice } from "./frame/notices";
import { useShortcuts } from "./frame/shortcuts";
import { connect, eventsOf, isStale, useResource } from "./live";
import { loadMe } from "./me";
import { path } from "./router";
import { screens } from "./screens";
import { SignIn } from "./screens/signin";
import { session } from "./session";

export function App() {
  const user = session.value?.user;
  if (!session.value) return <EmptyBar />; // the session is still loading

  // The key discards the state of every screen when a different user signs in.
  return user ? <Frame key={user} /> : <SignIn />;
}

/** The page for a signed-in user: the current screen and everything around it. */
function Frame() {
  // Open the stream of cluster events, and use it to keep the user's workspaces and roles up to date.
  useEffect(connect, []);
  useResource(loadMe, [], { changedBy: eventsOf("member.", "workspace.") });

  const searchOpen = useSignal(false);
  const openSearch = () => {
    searchOpen.value = true;
  };
  useShortcuts(openSearch);

  const [screenPath = ""] = path.value;
  const screen = screens.find((candidate) => candidate.path === screenPath) ?? screens[0];
  useLayoutEffect(() => {
    document.title = `${screen.title} · berth`;
  }, [path.value.join("/")]);

  return (
    <>
      <Bar current={screen} onFind={openSearch} />
      <StaleNotice />
      <main class={`${screen.isWide ? "" : "column"} ${isStale.value ? "stale" : ""}`}>
        <screen.view key={path.value.join("/")} />
      </main>
      <TabBar current={screen} />
      {searchOpen.value && <Find onClose={() => (searchOpen.value = false)} />}
      <RefusedCode />
      <Toasts />
      <StopQuestion />
      <p class="hidden-text" aria-live="polite">
        {announcement}
      </p>
    </>
  );
}
