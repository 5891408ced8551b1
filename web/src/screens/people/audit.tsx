// The audit log, which shows who changed what, newest first. Its filters are kept in the URL.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, type ApiError, bodyOf, listAll } from "../../api";
import { Badge, Person } from "../../components/badges";
import { Action } from "../../components/controls";
import { Copy } from "../../components/copy";
import { Empty, Failure } from "../../components/placeholders";
import { Time } from "../../components/time";
import { readRecentInstances, useNodes } from "../../data";
import { exactMoney } from "../../format";
import { ranksOf } from "../../gangs";
import { useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { AuditRecord, Key } from "../../model";
import { href, instanceHref, query, setQuery } from "../../router";
import { workspaceName } from "../workspaces";

const filters = [
  { name: "actor", label: "User" },
  { name: "action", label: "Action, e.g. create key" },
  { name: "object", label: "Object ID" },
];

const pageSize = 100;

/** Matches text that contains a UUID or a long hexadecimal ID. */
const idPattern = /[0-9a-f]{8}-[0-9a-f]{4}-|[0-9a-f]{16}/;

export function Audit() {
  const [actor, action, object] = filters.map(({ name }) => query(name) || undefined);
  // The table shows actions with spaces, but the API spells them with underscores.
  const filter = { actor, action: action?.replaceAll(" ", "_"), object };

  return (
    <>
      <div class="toolbar" role="search">
        {filters.map(({ name, label }) => (
          <input
            key={name}
            type="search"
            aria-label={label}
            placeholder={label}
            value={query(name)}
            onChange={(event) => setQuery({ [name]: event.currentTarget.value.trim() })}
          />
        ))}
      </div>
      <Changes key={JSON.stringify([actor, action, object])} filter={filter} />
    </>
  );
}

/**
 * Lists the changes that match a filter. The parent must change this component's key whenever the filter changes, so
 * that a late response for the old filter isn't shown.
 */
function Changes({ filter }: { filter: { actor?: string; action?: string; object?: string } }) {
  const records = useSignal<AuditRecord[] | undefined>(undefined);
  const known = useKnownObjects();
  const cursor = useSignal<string | undefined>(undefined);
  const error = useSignal<ApiError | undefined>(undefined);

  const readMore = async () => {
    const params = { query: { ...filter, cursor: cursor.value, limit: pageSize } };
    const page = await bodyOf(api.GET("/berth/v1/audit", { params }));
    const items = (page.items ?? []) as AuditRecord[];

    cursor.value = page.next_cursor || undefined;
    records.value = [...(records.value ?? []), ...items];
  };

  useEffect(() => {
    readMore().catch((cause) => (error.value = cause));
  }, []);

  return (
    <>
      <Failure error={error.value} />
      {records.value?.length === 0 && <Empty>No matching entries</Empty>}
      {!!records.value?.length && <Records records={records.value} known={known} />}
      {cursor.value && (
        <div>
          <Action run={readMore}>Load more</Action>
        </div>
      )}
    </>
  );
}

const Records = ({ records, known }: { records: AuditRecord[]; known: KnownObjects }) => (
  <div class="scroll">
    <table aria-label="Audit log">
      <thead>
        <tr>
          <th>Time</th>
          <th>User</th>
          <th>Action</th>
          <th>Result</th>
          <th class="p2">Object</th>
          <th class="p2">Workspace</th>
        </tr>
      </thead>
      <tbody>
        {records.map((record) => (
          <tr key={record.number}>
            <td class="text">
              <Time at={record.at} />
            </td>
            <td class="text">
              <Person user={record.actor} />
            </td>
            <td class="text">
              {record.action.replaceAll("_", " ")}
              {record.changes?.map((change, index) => (
                <div key={index}>
                  <small>{changeText(change)}</small>
                </div>
              ))}
            </td>
            <td class="text">
              {record.result === "ok" ? (
                <span class="soft">success</span>
              ) : (
                <>
                  <Badge tone="bad">rejected</Badge> <small>{record.result.toLowerCase().replaceAll("_", " ")}</small>
                </>
              )}
            </td>
            <td class="p2 text">
              <Target record={record} known={known} />
            </td>
            <td class="p2">{record.workspace ? workspaceName(record.workspace) : "–"}</td>
          </tr>
        ))}
      </tbody>
    </table>
  </div>
);

/** Describes a changed setting or an option, such as "role: member → admin". */
function changeText({ field, from, to }: { field: string; from?: string; to?: string }): string {
  const isMoney = field.includes("_micro_usd");
  const name = field.replace("_micro_usd", "").replaceAll("_", " ");
  const format = (value: string) => (isMoney && value !== "none" ? exactMoney(Number(value)) : value);

  if (!to) return name;
  return from ? `${name}: ${format(from)} → ${format(to)}` : `${name}: ${format(to)}`;
}

/** The name and link URL of each API key, recent instance and node, keyed by ID. Audit records hold only the ID. */
type KnownObjects = Map<string, { name: string; to: string }>;

const readKeys = () => listAll<Key>((page) => api.GET("/berth/v1/keys", { params: { query: page } }));

function useKnownObjects(): KnownObjects {
  const instances = useResource(() => readRecentInstances({ workspace: "*" }), []).value.value ?? [];
  const nodes = useNodes().value.value ?? [];
  const keys = useResource(readKeys, []).value.value ?? [];

  const known: KnownObjects = new Map();
  for (const { id, name, user } of keys) {
    known.set(id, { name: `key ${name ?? ""} (${user})`, to: href("people?tab=keys") });
  }
  for (const instance of instances) {
    // A multi-node job has an instance for each of its members, called ranks.
    for (const { id, name } of [instance, ...ranksOf(instance)]) {
      known.set(id, { name, to: instanceHref({ id, kind: instance.kind }) });
    }
  }
  for (const { id, name } of nodes) {
    known.set(id, { name, to: href(`nodes/${id}`) });
  }
  return known;
}

/** Shows the name of the changed object. If the name is unknown, it shows a link to the instance or to its history. */
function Target({ record: { target, action }, known }: { record: AuditRecord; known: KnownObjects }) {
  if (!target) return <>–</>;

  const found = known.get(target);
  if (found) return <a href={found.to}>{found.name}</a>;
  if (findWorkspace(target)) return <>{workspaceName(target)}</>;
  if (!idPattern.test(target)) return <>{target}</>; // already a readable name

  const isInstance = action.endsWith("_instance");
  const path = isInstance ? `instances/${target}` : `people?tab=audit&object=${encodeURIComponent(target)}`;
  return (
    <>
      <a class="soft" href={href(path)}>
        {isInstance ? "View instance" : "View history"}
      </a>{" "}
      <Copy text={target} label="ID" />
    </>
  );
}
