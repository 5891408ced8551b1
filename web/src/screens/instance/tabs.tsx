// The tabs of the instance screen.
import type { ComponentType } from "preact";
import { useRef } from "preact/hooks";
import { berth } from "../../commands";
import { Command } from "../../components/copy";
import { canChange, canRead, canReadLog } from "../../me";
import type { Instance } from "../../model";
import { query, url } from "../../router";
import { Backups } from "./backups";
import { copyCommand, Files } from "./files";
import { History } from "./history";
import { Logs } from "./logs";
import { Metrics } from "./metrics";
import { type TabProps, tabAddress } from "./tab";
import { Terminal } from "./terminal";

interface Tab {
  name: string;
  title: string;
  view: ComponentType<TabProps>;
  /** Returns the equivalent CLI command, if there is one. */
  command: (instance: Instance) => string | undefined;
  isHidden?: (instance: Instance) => boolean;
  /** Whether the tab stays mounted while the user looks at another one. */
  staysOpen?: boolean;
}

const tabs: Tab[] = [
  {
    name: "logs",
    title: "Logs",
    view: Logs,
    command: (instance) => berth("logs", instance, "-f"),
    isHidden: (instance) => !canReadLog(instance),
    staysOpen: true,
  },
  {
    name: "terminal",
    title: "Terminal",
    view: Terminal,
    command: (instance) => berth("shell", instance),
    isHidden: (instance) => !canChange(instance),
    staysOpen: true,
  },
  {
    name: "files",
    title: "Files",
    view: Files,
    command: copyCommand,
    isHidden: (instance) => !canRead(instance),
    staysOpen: true,
  },
  {
    name: "backups",
    title: "Backups",
    view: Backups,
    command: (instance) => berth("volume backups", instance),
    isHidden: (instance) => !canRead(instance) || !(instance.volume || instance.run),
  },
  {
    name: "metrics",
    title: "Metrics",
    view: Metrics,
    command: ({ resources }) => (resources.gpu_count ? "berth top" : undefined),
  },
  { name: "history", title: "History", view: History, command: (instance) => berth("get", instance) },
];

export function Tabs({ instance }: { instance: Instance }) {
  const visitedTabs = useRef(new Set<Tab>());
  const addresses = useRef(new Map<Tab, string>());

  const availableTabs = tabs.filter((tab) => !tab.isHidden?.(instance));
  const current = availableTabs.find((tab) => tab.name === query("tab")) ?? availableTabs[0];
  const command = current.command(instance);

  // Mount the current tab, plus any staysOpen tab that the user has already visited.
  if (current.staysOpen) visitedTabs.current.add(current);
  const mounted = availableTabs.filter((tab) => tab === current || visitedTabs.current.has(tab));

  // Remember each tab's URL, so that the user comes back to the same search or directory.
  const parameters = Object.fromEntries(url.value.searchParams);
  addresses.current.set(current, tabAddress({ ...parameters, tab: current.name }));

  return (
    <div>
      <nav class="tabs" aria-label={`${instance.name} sections`}>
        {availableTabs.map((tab) => (
          <a
            key={tab.name}
            href={addresses.current.get(tab) ?? tabAddress({ tab: tab.name })}
            aria-current={tab === current ? "page" : undefined}
          >
            {tab.title}
          </a>
        ))}
      </nav>
      {mounted.map((tab) => (
        <div key={`${instance.id} ${tab.name}`} class="tab" hidden={tab !== current}>
          <tab.view instance={instance} isShown={tab === current} />
        </div>
      ))}
      {command && (
        <p class="same-command small soft hide">
          CLI equivalent: <Command text={command} />
        </p>
      )}
    </div>
  );
}
