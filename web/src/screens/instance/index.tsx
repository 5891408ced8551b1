// The screen of one instance or job: its head, and a tab for each thing that people do with an instance.
import type { ComponentType } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { Command, Empty, Failure } from "../../components/basics";
import { berth } from "../../commands";
import { type Resource, useResource } from "../../live";
import { mayChange, mayRead, me } from "../../me";
import type { Instance } from "../../model";
import { query, url } from "../../router";
import { copyCommand, Files } from "./files";
import { Head } from "./head";
import { History } from "./history";
import { Logs } from "./logs";
import { Members } from "./members";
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
  { name: "logs", title: "Logs", view: Logs, command: (instance) => berth("logs", instance, "-f"), isHidden: (instance) => !mayRead(instance), staysOpen: true },
  { name: "terminal", title: "Terminal", view: Terminal, command: (instance) => berth("shell", instance), isHidden: (instance) => !mayChange(instance), staysOpen: true },
  { name: "metrics", title: "Metrics", view: Metrics, command: ({ resources }) => (resources.gpu_count ? "berth top" : undefined) },
  { name: "files", title: "Files", view: Files, command: copyCommand, isHidden: (instance) => !mayRead(instance), staysOpen: true },
  { name: "history", title: "Events", view: History, command: (instance) => berth("explain", instance) },
];

/** An array has no container of its own. */
const arrayTabs: Tab[] = [{ name: "members", title: "Members", view: Members, command: (array) => berth("job ls --array", array) }];

/** Names the instance in the title of the browser's window. */
function useTitle(name: string | undefined) {
  useEffect(() => {
    if (!name) return;
    const before = document.title;
    document.title = `${name} · berth`;
    return () => void (document.title = before);
  }, [name]);
}

/** Shows an instance, given by its id, or by its name with ?workspace= in the address. */
export function InstanceScreen({ id }: { id: string }) {
  const workspace = query("workspace") || undefined;
  const resource: Resource<Instance> = useResource(
    async () => (await bodyOf(api.GET("/berth/v1/instances/{id}", { params: { path: { id }, query: { workspace } } }))) as Instance,
    [id, workspace],
    { changedBy: (event) => [event.instance, event.array].includes(resource.value.value?.id ?? id), polls: true }, // the costs cause no events
  );
  const opened = useRef(new Set<Tab>());
  const addresses = useRef(new Map<Tab, string>()); // a tab that the user opens again has the same search or folder
  const instance = resource.value.value;
  useTitle(instance?.name);
  if (!instance || !me.value) return resource.error.value ? <Failure error={resource.error.value} /> : <Empty>…</Empty>;
  const shown = (instance.job_array ? arrayTabs : tabs).filter((tab) => !tab.isHidden?.(instance));
  const current = shown.find((tab) => tab.name === query("tab")) ?? shown[0];
  if (current.staysOpen) opened.current.add(current);
  const command = current.command(instance);
  addresses.current.set(current, tabAddress({ ...Object.fromEntries(url.value.searchParams), tab: current.name }));
  return (
    <>
      <Head instance={instance} error={resource.error.value} onChange={resource.refresh} />
      <div class="tabs">
        <nav aria-label="Parts of the instance">
          {shown.map((tab) => (
            <a key={tab.name} href={addresses.current.get(tab) ?? tabAddress({ tab: tab.name })} aria-current={tab === current ? "page" : undefined}>
              {tab.title}
            </a>
          ))}
        </nav>
        {command && <Command text={command} />}
      </div>
      {shown
        .filter((tab) => tab === current || opened.current.has(tab))
        .map((tab) => (
          <div key={`${instance.id} ${tab.name}`} class="tab" hidden={tab !== current}>
            <tab.view instance={instance} isShown={tab === current} />
          </div>
        ))}
    </>
  );
}
