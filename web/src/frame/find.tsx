// Find: one search over screens, instances, jobs, hosts, people and workspaces.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { Avatar } from "../components/badges";
import { Problem } from "../components/placeholders";
import { Status } from "../components/status";
import { readRecentInstances, recentJobs, searchedName, useDevices, useNodes, withOlder } from "../data";
import { count, gpuName } from "../format";
import { nodesOf, ranksOf } from "../gangs";
import { useResource } from "../live";
import { findWorkspace, me, openWorkspaces } from "../me";
import type { Device, Instance, Node } from "../model";
import { colourNumbers, isMe } from "../people";
import { navigate } from "../router";
import { screens } from "../screens";
import { type Findable, rank } from "./rank";

interface Entry extends Findable {
  /** The path of the screen that shows the thing. */
  to: string;
  /** What the thing is, such as "Job of anna". */
  what: string;
  user?: string;
  end?: ComponentChildren;
}

const mostShown = 9;

export function Find({ onClose }: { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const text = useSignal("");
  const chosen = useSignal(""); // not a position, so that late answers don't change the choice
  const instances = useResource(() => readRecentInstances({ workspace: "*" }), []);
  const recent = instances.value.value ?? [];
  const search = recent.length < recentJobs ? "" : searchedName(text.value);
  const older = useResource(async () => (search ? readRecentInstances({ workspace: "*", search }, mostShown) : []), [search]);
  const hosts = nodeEntries(useNodes().value.value ?? [], useDevices().value.value ?? []);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const entries = withOlder(recent, older.value.value).map(instanceEntry);
  const found = rank([...screenEntries(), ...entries, ...hosts, ...peopleEntries()], text.value);
  const shown = found.slice(0, mostShown);
  const at = Math.max(
    0,
    shown.findIndex(({ to }) => to === chosen.value),
  );
  const open = ({ to }: Entry) => {
    dialog.current?.close();
    navigate(to);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined || shown.length === 0 || event.isComposing) return;
    event.preventDefault();
    if (step === 0) return open(shown[at]);
    chosen.value = shown[(at + step + shown.length) % shown.length].to;
  };
  const isLoading = [instances, older].some(({ value, error }) => !value.value && !error.value);
  return (
    <dialog
      ref={dialog}
      class="finder"
      aria-label="Search"
      onClose={onClose}
      onClick={({ target }) => target === dialog.current && dialog.current?.close()}
    >
      <input
        type="text"
        role="combobox"
        aria-label="Search"
        aria-expanded="true"
        aria-controls="found"
        aria-activedescendant={shown.length ? `found-${at}` : undefined}
        placeholder="Search instances, jobs, nodes, and users…"
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={text.value}
        onInput={(event) => ([text.value, chosen.value] = [event.currentTarget.value, ""])}
        onKeyDown={onKeyDown}
      />
      <ul id="found" role="listbox" aria-label="Results" aria-busy={isLoading}>
        {shown.map((entry, index) => (
          <li
            key={entry.to}
            id={`found-${index}`}
            role="option"
            aria-selected={index === at}
            onClick={() => open(entry)}
            onPointerMove={() => (chosen.value = entry.to)}
          >
            {entry.user ? <Avatar user={entry.user} /> : <span aria-hidden="true">→</span>}
            <span>
              <b>{entry.name}</b> <span class="soft">{entry.what}</span>
            </span>
            {entry.end}
          </li>
        ))}
      </ul>
      <Problem of={instances} />
      <p class="small soft" role="status">
        {advice(text.value.trim(), found.length, isLoading)}
      </p>
    </dialog>
  );
}

function advice(text: string, found: number, isLoading: boolean): string {
  if (found === 0) return isLoading ? "Searching…" : `No results for “${text}”`;
  return text && found > mostShown
    ? `${count(found - mostShown, "more result")}. Keep typing to narrow the list.`
    : "↑↓ to navigate, Enter to open, Esc to close";
}

function screenEntries(): Entry[] {
  const isWriter = !me.value?.read_only;
  const own = screens.filter(({ path }) => isWriter || path !== "create");
  const parts = [
    ["New job", "create?kind=job", "submit", isWriter],
    ["API keys", "people?tab=keys", "token", true],
    ["SSH keys", "people?tab=ssh", "", true],
    ["Audit log", "people?tab=audit", "", openWorkspaces().some(({ role }) => role !== "member")],
  ] as const;
  return [
    ...own.map(({ title, path, key }) => ({ name: title, to: path, what: "", isSuggested: true, end: key && <kbd>{key}</kbd> })),
    ...parts.flatMap(([name, to, words, isShown]) => (isShown ? { name, to, words, what: "" } : [])),
  ];
}

function instanceEntry(instance: Instance): Entry {
  const { id, name, kind, owner, job_array, status, description, template } = instance;
  const noun = job_array ? "Sweep" : instance.gang_jobs ? "Gang" : kind === "job" ? "Job" : "Instance";
  const workspace = openWorkspaces().length > 1 && findWorkspace(instance.workspace)?.slug;
  const what = `${isMe(owner) ? `Your ${noun.toLowerCase()}` : `${owner}'s ${noun.toLowerCase()}`}${workspace ? ` in ${workspace}` : ""}`;
  const words = [what, owner, description, template?.name, ...nodesOf(instance), ...ranksOf(instance).map(({ name }) => name)].join(" ");
  const isSuggested = isMe(owner) && (status === "RUNNING" || status === "PENDING");
  return {
    name,
    id,
    to: `${kind === "job" ? "jobs" : "instances"}/${id}`,
    what,
    words,
    user: owner,
    isSuggested,
    end: <Status instance={instance} />,
  };
}

function nodeEntries(nodes: Node[], devices: Device[]): Entry[] {
  return nodes.map(({ id, name }) => {
    const types = [...new Set(devices.filter(({ node }) => node === id).map(({ type }) => gpuName(type)))].join(", ");
    const what = types ? `Node with ${types}` : "Node";
    return { name, id, to: `nodes/${id}`, what, words: what };
  });
}

function peopleEntries(): Entry[] {
  const people = [...colourNumbers.value.keys()].flatMap((user) =>
    ["instances", "jobs"].map((list) => ({
      name: user,
      user,
      to: `${list}?${new URLSearchParams({ owner: user })}`,
      what: `All ${list}`,
      words: list,
    })),
  );
  const workspaces = openWorkspaces().map(({ slug }) => ({
    name: slug,
    to: `people?workspace=${slug}`,
    what: "Workspace",
    words: "workspace",
  }));
  return [...people, ...workspaces];
}
