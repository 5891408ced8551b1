// The global search dialog, which finds screens, instances, jobs, nodes, people and workspaces.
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
import { colorNumbers, isMe } from "../people";
import { navigate } from "../router";
import { screens } from "../screens";
import { type Findable, rank } from "./rank";

/** One possible search result. */
interface Entry extends Findable {
  /** The path that the entry opens. */
  to: string;
  /** A short description, such as "anna's job". */
  what: string;
  /** The user whose avatar is shown. */
  user?: string;
  /** What to show at the right end of the row, such as a status. */
  end?: ComponentChildren;
}

const maxShown = 9;

export function Find({ onClose }: { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const text = useSignal("");

  // The selected entry is tracked by its path rather than its position, so late results don't move the selection.
  const selectedPath = useSignal("");

  // Only the newest jobs are loaded up front. If there may be more, the server is searched too.
  const instances = useResource(() => readRecentInstances({ workspace: "*" }), []);
  const recent = instances.value.value ?? [];
  const mayHaveOlderJobs = recent.length >= recentJobs;
  const search = mayHaveOlderJobs ? searchedName(text.value) : "";
  const readOlder = async () => (search ? readRecentInstances({ workspace: "*", search }, maxShown) : []);
  const older = useResource(readOlder, [search]);

  const nodes = useNodes().value.value ?? [];
  const devices = useDevices().value.value ?? [];
  useLayoutEffect(() => dialog.current?.showModal(), []);

  const entries = [
    ...screenEntries(),
    ...withOlder(recent, older.value.value).map(instanceEntry),
    ...nodeEntries(nodes, devices),
    ...peopleEntries(),
  ];
  const found = rank(entries, text.value);
  const shown = found.slice(0, maxShown);
  const loading = [instances, older].some(({ value, error }) => !value.value && !error.value);

  let selected = shown.findIndex(({ to }) => to === selectedPath.value);
  if (selected < 0) selected = 0;

  const open = ({ to }: Entry) => {
    dialog.current?.close();
    navigate(to);
  };

  const moveSelection = (step: number) => {
    const next = (selected + step + shown.length) % shown.length;
    selectedPath.value = shown[next].to;
  };

  const onKeyDown = (event: KeyboardEvent) => {
    if (shown.length === 0 || event.isComposing) return;

    if (event.key === "Enter") {
      event.preventDefault();
      open(shown[selected]);
    } else if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      event.preventDefault();
      moveSelection(event.key === "ArrowDown" ? 1 : -1);
    }
  };

  const setText = (typed: string) => {
    text.value = typed;
    selectedPath.value = "";
  };

  const closeOnBackdropClick = ({ target }: MouseEvent) => {
    if (target === dialog.current) dialog.current?.close();
  };

  return (
    <dialog ref={dialog} class="finder" aria-label="Search" onClose={onClose} onClick={closeOnBackdropClick}>
      <input
        type="text"
        role="combobox"
        aria-label="Search"
        aria-expanded="true"
        aria-controls="found"
        aria-activedescendant={shown.length ? `found-${selected}` : undefined}
        placeholder="Search instances, jobs, nodes, and users…"
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={text.value}
        onInput={(event) => setText(event.currentTarget.value)}
        onKeyDown={onKeyDown}
      />
      <ul id="found" role="listbox" aria-label="Results" aria-busy={loading}>
        {shown.map((entry, index) => (
          <li
            key={entry.to}
            id={`found-${index}`}
            role="option"
            aria-selected={index === selected}
            onClick={() => open(entry)}
            onPointerMove={() => (selectedPath.value = entry.to)}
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
        {statusLine(text.value.trim(), found.length, loading)}
      </p>
    </dialog>
  );
}

function statusLine(text: string, found: number, loading: boolean): string {
  if (found === 0) return loading ? "Searching…" : `No results for “${text}”`;
  if (text && found > maxShown) return `${count(found - maxShown, "more result")}. Keep typing to narrow the list.`;
  return "↑↓ to navigate, Enter to open, Esc to close";
}

/** Returns the screens that the user can use, followed by direct links to some of their tabs and forms. */
function screenEntries(): Entry[] {
  const canWrite = !me.value?.read_only;
  const canAudit = openWorkspaces().some(({ role }) => role !== "member");

  const usable = screens.filter(({ path }) => canWrite || path !== "create");
  const entries: Entry[] = usable.map(({ title, path, key }) => ({
    name: title,
    to: path,
    what: "",
    isSuggested: true,
    end: key && <kbd>{key}</kbd>,
  }));

  if (canWrite) entries.push({ name: "New job", to: "create?kind=job", words: "submit", what: "" });
  entries.push({ name: "API keys", to: "people?tab=keys", words: "token", what: "" });
  entries.push({ name: "SSH keys", to: "people?tab=ssh", words: "", what: "" });
  if (canAudit) entries.push({ name: "Audit log", to: "people?tab=audit", words: "", what: "" });

  return entries;
}

/** Names the kind of an instance. A sweep is a set of similar jobs, and a gang is a group of jobs that run together. */
function nounOf({ job_array, gang_jobs, kind }: Instance): string {
  if (job_array) return "sweep";
  if (gang_jobs) return "gang";
  return kind === "job" ? "job" : "instance";
}

function instanceEntry(instance: Instance): Entry {
  const { id, name, kind, owner, status, description, template } = instance;

  const whose = isMe(owner) ? "Your" : `${owner}'s`;
  const workspace = openWorkspaces().length > 1 ? findWorkspace(instance.workspace)?.slug : undefined;
  const where = workspace ? ` in ${workspace}` : "";
  const what = `${whose} ${nounOf(instance)}${where}`;

  const gangJobNames = ranksOf(instance).map(({ name }) => name);
  const words = [what, owner, description, template?.name, ...nodesOf(instance), ...gangJobNames].join(" ");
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
    const gpus = devices.filter(({ node }) => node === id);
    const uniqueTypes = new Set(gpus.map(({ type }) => gpuName(type)));
    const types = [...uniqueTypes].join(", ");

    const what = types ? `Node with ${types}` : "Node";
    return { name, id, to: `nodes/${id}`, what, words: what };
  });
}

/** Returns links to each person's instances and jobs, and to each workspace. */
function peopleEntries(): Entry[] {
  // Every member of the user's workspaces has a color, so colorNumbers doubles as the list of people.
  const people = [...colorNumbers.value.keys()].flatMap((user) =>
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
