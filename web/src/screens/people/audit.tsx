// Who changed what, the latest change first. The filters are in the address.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, type ApiError, bodyOf, listAll } from "../../api";
import { Badge, Person } from "../../components/badges";
import { Action } from "../../components/controls";
import { Copy } from "../../components/copy";
import { Empty, Failure } from "../../components/placeholders";
import { Time } from "../../components/time";
import { readRecentInstances, useNodes } from "../../data";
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

export function Audit() {
  const [actor, action, object] = filters.map(({ name }) => query(name) || undefined);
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
      <Changes key={JSON.stringify([actor, action, object])} filter={{ actor, action: action?.replaceAll(" ", "_"), object }} />
    </>
  );
}

/**
 * The changes that match a filter. A new filter needs a new component, so that late answers to old requests
 * aren't shown.
 */
function Changes({ filter }: { filter: { actor?: string; action?: string; object?: string } }) {
  const records = useSignal<AuditRecord[] | undefined>(undefined);
  const known = useKnown();
  const cursor = useSignal<string | undefined>(undefined);
  const error = useSignal<ApiError | undefined>(undefined);
  const readMore = async () => {
    const page = await bodyOf(api.GET("/berth/v1/audit", { params: { query: { ...filter, cursor: cursor.value, limit: 100 } } }));
    cursor.value = page.next_cursor || undefined;
    records.value = [...(records.value ?? []), ...((page.items ?? []) as AuditRecord[])];
  };
  useEffect(() => void readMore().catch((cause) => (error.value = cause)), []);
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

const Records = ({ records, known }: { records: AuditRecord[]; known: Known }) => (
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
            <td class="text">{record.action.replaceAll("_", " ")}</td>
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

/** The names and screens of the keys, recent instances and hosts, by id. */
type Known = Map<string, { name: string; to: string }>;

function useKnown(): Known {
  const instances = useResource(() => readRecentInstances({ workspace: "*" }), []).value.value ?? [];
  const nodes = useNodes().value.value ?? [];
  const keys = useResource(() => listAll<Key>((page) => api.GET("/berth/v1/keys", { params: { query: page } })), []).value.value ?? [];
  return new Map<string, { name: string; to: string }>([
    ...keys.map(({ id, name, user }) => [id, { name: `key ${name ?? ""} (${user})`, to: href("people?tab=keys") }] as const),
    ...instances.flatMap((instance) =>
      [instance, ...ranksOf(instance)].map(({ id, name }) => [id, { name, to: instanceHref({ id, kind: instance.kind }) }] as const),
    ),
    ...nodes.map(({ id, name }) => [id, { name, to: href(`nodes/${id}`) }] as const),
  ]);
}

/** The changed object by its name. An object that has only an id leads to its other changes. */
function Target({ record: { target, action }, known }: { record: AuditRecord; known: Known }) {
  if (!target) return <>–</>;
  const found = known.get(target);
  if (found) return <a href={found.to}>{found.name}</a>;
  if (findWorkspace(target)) return <>{workspaceName(target)}</>;
  if (!/[0-9a-f]{8}-[0-9a-f]{4}-|[0-9a-f]{16}/.test(target)) return <>{target}</>;
  return (
    <>
      <a
        class="soft"
        href={href(action.endsWith("_instance") ? `instances/${target}` : `people?tab=audit&object=${encodeURIComponent(target)}`)}
      >
        {action.endsWith("_instance") ? "View instance" : "View history"}
      </a>{" "}
      <Copy text={target} label="ID" />
    </>
  );
}
