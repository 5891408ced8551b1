// A tab for each thing that people do with an instance.
import type { ComponentType } from "preact";
import { useRef } from "preact/hooks";
import { berth } from "../../commands";
import { Command } from "../../components/copy";
import { mayChange, mayRead, mayReadLog } from "../../me";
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
  /** The command that does the same. */
  command: (instance: Instance) => string | undefined;
  isHidden?: (instance: Instance) => boolean;
  /** Whether the tab continues to work while the user looks at another tab. */
  staysOpen?: boolean;
}

const tabs: Tab[] = [
  {
    name: "logs",
    title: "Logs",
    view: Logs,
    command: (instance) => berth("logs", instance, "-f"),
    isHidden: (instance) => !mayReadLog(instance),
    staysOpen: true,
  },
  {
    name: "terminal",
    title: "Terminal",
    view: Terminal,
    command: (instance) => berth("shell", instance),
    isHidden: (instance) => !mayChange(instance),
    staysOpen: true,
  },
  { name: "files", title: "Files", view: Files, command: copyCommand, isHidden: (instance) => !mayRead(instance), staysOpen: true },
  {
    name: "backups",
    title: "Backups",
    view: Backups,
    command: (instance) => berth("volume backups", instance),
    isHidden: (instance) => !mayRead(instance) || !(instance.volume || instance.run),
  },
  { name: "metrics", title: "Metrics", view: Metrics, command: ({ resources }) => (resources.gpu_count ? "berth top" : undefined) },
  { name: "history", title: "History", view: History, command: (instance) => berth("get", instance) },
];

export function Tabs({ instance }: { instance: Instance }) {
  const opened = useRef(new Set<Tab>());
  const addresses = useRef(new Map<Tab, string>()); // a tab that the user opens again has the same search or folder
  const shown = tabs.filter((tab) => !tab.isHidden?.(instance));
  const current = shown.find((tab) => tab.name === query("tab")) ?? shown[0];
  if (current.staysOpen) opened.current.add(current);
  const command = current.command(instance);
  addresses.current.set(current, tabAddress({ ...Object.fromEntries(url.value.searchParams), tab: current.name }));
  return (
    <div>
      <nav class="tabs" aria-label={`${instance.name} sections`}>
        {shown.map((tab) => (
          <a
            key={tab.name}
            href={addresses.current.get(tab) ?? tabAddress({ tab: tab.name })}
            aria-current={tab === current ? "page" : undefined}
          >
            {tab.title}
          </a>
        ))}
      </nav>
      {shown
        .filter((tab) => tab === current || opened.current.has(tab))
        .map((tab) => (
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
