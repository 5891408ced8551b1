// The top bar, and the tab bar that phones show.
import { Avatar } from "../components/badges";
import { Segments } from "../components/controls";
import { Menu } from "../components/menu";
import { me } from "../me";
import { href } from "../router";
import { type Screen, screens } from "../screens";
import { session, signOut } from "../session";
import { chooseTheme, theme } from "../theme";

/** The logo: a ship at a dock, which also forms the letter b. */
const Mark = () => (
  <svg width="19" height="20" viewBox="0 0 19 20" aria-hidden="true">
    <rect width="4.6" height="20" rx="1.6" fill="currentColor" />
    <rect x="6.8" y="7.4" width="12" height="12.6" rx="3.6" fill="var(--accent)" />
  </svg>
);

const Icon = ({ path, size = 20, weight = 1.7 }: { path: string; size?: number; weight?: number }) => (
  <svg
    viewBox="0 0 20 20"
    width={size}
    height={size}
    fill="none"
    stroke="currentColor"
    stroke-width={weight}
    stroke-linecap="round"
    stroke-linejoin="round"
    aria-hidden="true"
  >
    <path d={path} />
  </svg>
);

const navScreens = () => screens.filter((screen) => !screen.isHidden);

function Link({ screen, current, icon }: { screen: Screen; current?: Screen; icon?: string }) {
  return (
    <a href={href(screen.path)} aria-current={screen === current ? "page" : undefined} aria-keyshortcuts={screen.key}>
      {icon && <Icon path={icon} />}
      {screen.title}
    </a>
  );
}

/** The bar shown until the user is known. index.html contains a copy, which appears before any script loads. */
export const EmptyBar = () => (
  <div class="top" role="banner">
    <span class="brand">
      <Mark />
      berth
    </span>
  </div>
);

export function Bar({ current, onFind }: { current?: Screen; onFind: () => void }) {
  const searchKeys = /Mac/.test(navigator.userAgent) ? "⌘ K" : "Ctrl K";
  const onTimeline = current?.path === ""; // the timeline is the home screen

  return (
    <header class="top">
      <a class="brand" href={href("")}>
        <Mark />
        berth
      </a>
      <nav aria-label="Main">
        {navScreens().map((screen) => (
          <Link key={screen.path} screen={screen} current={current} />
        ))}
      </nav>
      <div class="end">
        {session.value?.is_demo && (
          <span
            class="demo"
            title="Users, runs, and costs are sample data. Nodes are simulated, so nothing actually runs."
          >
            <b>Demo</b>
            <span> with sample data</span>
          </span>
        )}
        <button type="button" class="find" title="Search" aria-keyshortcuts="Control+K Meta+K" onClick={onFind}>
          <Icon path="M14 9A5 5 0 1 1 4 9a5 5 0 0 1 10 0zM13 13l4 4" size={16} />
          <span>Search</span>
          <kbd data-keys={searchKeys} />
        </button>
        {!session.value?.read_only && (
          <a class={onTimeline ? "button primary" : "button"} href={href("create")} aria-keyshortcuts="n">
            New run
          </a>
        )}
        <AccountMenu />
      </div>
    </header>
  );
}

const themes = [
  ["system", "System"],
  ["light", "Light"],
  ["dark", "Dark"],
] as const;

/** Describes the user's access, such as "Cluster admin · Read-only key". */
function accessSummary(): string {
  const parts: string[] = [];
  if (me.value?.cluster_admin) parts.push("Cluster admin");
  if (me.value?.read_only) parts.push("Read-only key");
  return parts.join(" · ");
}

function AccountMenu() {
  const user = session.value?.user ?? "";
  return (
    <Menu text={<Avatar user={user} large />} kind="self" label={`Account menu for ${user}`}>
      {() => (
        <>
          <p class="two-lines">
            <b>{user}</b>
            <small>{accessSummary()}</small>
          </p>
          <Segments label="Theme" options={themes} value={theme.value} onChange={chooseTheme} />
          <hr />
          <a href={href("people?tab=secrets")}>Secrets</a>
          <a href={href("people?tab=keys")}>API keys</a>
          <a href={href("people?tab=ssh")}>SSH keys</a>
          <hr />
          <button type="button" onClick={signOut}>
            Sign out
          </button>
        </>
      )}
    </Menu>
  );
}

/** The navigation on phones. Screens with an icon get a tab, and the rest are in the "More" menu. */
export function TabBar({ current }: { current?: Screen }) {
  const tabs = navScreens().filter(({ icon }) => icon);
  const rest = navScreens().filter(({ icon }) => !icon);
  const moreLabel = (
    <>
      <Icon path="M4 10h.01M10 10h.01M16 10h.01" weight={2.6} />
      More
    </>
  );

  return (
    <nav class="tabbar" aria-label="Main">
      {tabs.map((screen) => (
        <Link key={screen.path} screen={screen} current={current} icon={screen.icon} />
      ))}
      <Menu text={moreLabel} kind={current && rest.includes(current) ? "current" : undefined}>
        {() => rest.map((screen) => <Link key={screen.path} screen={screen} current={current} />)}
      </Menu>
    </nav>
  );
}
