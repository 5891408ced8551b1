// The rows of the lists. Of many waiting or ended jobs, the page reads only the newest, and the newest that match the filters.
import { useSignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { statusOf } from "../../components/status";
import { readRecentInstances, readWholeJob, recentJobs, searchedName, withOlder } from "../../data";
import { standsFor } from "../../gangs";
import { eventsOf, useCollection, useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { Instance, StatusCount } from "../../model";
import type { Resource } from "../../resource";
import { query } from "../../router";
import { session } from "../../session";
import { ownWorkFirst } from "./order";

export type Kind = "interactive" | "job";
export type Count = Pick<StatusCount, "owner" | "status" | "count">;

export const countsOf = (rows: Instance[]): Count[] => rows.map((row) => ({ owner: row.owner, status: statusOf(row), count: 1 }));

/** Adds up the counts with a status, or all counts. */
export const sumOf = (counts: Count[], status = "") =>
  counts.reduce((sum, counted) => sum + (!status || counted.status === status ? counted.count : 0), 0);

/** The last step of "Show more". The server allows twice as many. */
const mostJobs = 2500;

/** The latest rows of each list. After Back, the list is there at once, and then gets the changes. */
const remembered = new Map<string, Instance[]>();

/** Reads the instances or jobs, and follows their changes. unread is the number of those that aren't among the rows. */
export function useInstances(kind: Kind, workspace: string) {
  const jobs = useSignal(recentJobs);
  const onServer = useCounts(kind, workspace);
  const waiting = sumOf(onServer, "PENDING");
  const isCut = kind === "job" && Math.max(waiting, sumOf(onServer) - waiting - sumOf(onServer, "RUNNING")) > jobs.value;
  const ownWaiting: Filter | undefined = waiting > jobs.value ? { owner: session.value?.user, status: "PENDING" } : undefined;
  const filter = olderFilter() ?? ownWaiting; // the server never leaves out running jobs
  const resource = useRows(kind, workspace, {}, jobs.value);
  const older = useRows(kind, workspace, isCut ? filter : undefined, jobs.value);
  const [recent, matching] = [resource.value.value, older.value.value];
  const key = JSON.stringify([session.value?.user, session.value?.workspace, kind, workspace]);
  const sorted = useMemo(() => recent && ownWorkFirst(withOlder(recent, matching), session.value?.user), [recent, matching]);
  if (sorted) remembered.set(key, sorted);
  const all = remembered.get(key);
  const counts = isCut ? onServer : countsOf(all ?? []);
  const readMore = jobs.value < mostJobs ? () => (jobs.value *= 5) : undefined;
  return { resource, all, counts, unread: all && isCut ? sumOf(counts) - all.length : 0, readMore };
}

type Filter = Pick<Parameters<typeof readRecentInstances>[0], "search" | "owner" | "status">;

/** Returns the filters of the address for the server; undefined: there are none. A search counts the rows of each status. */
function olderFilter(): Filter | undefined {
  const search = searchedName(query("q")) || undefined;
  const filter = { search, owner: query("owner") || undefined, status: (!search && (query("status") as Filter["status"])) || undefined };
  return Object.values(filter).some(Boolean) ? filter : undefined;
}

function useCounts(kind: Kind, workspace: string): Count[] {
  const read = async () => {
    if (kind !== "job") return [];
    const { items } = await bodyOf(api.GET("/berth/v1/instance-counts", { params: { query: { workspace } } }));
    return items.filter((counted) => counted.kind === kind);
  };
  return useResource(read, [kind, workspace], { changedBy: eventsOf("run.", "instance.") }).value.value ?? [];
}

/** Without a filter, there are no rows. */
function useRows(kind: Kind, workspace: string, filter: Filter | undefined, jobs: number) {
  const rowOf = (id: string | undefined) => rows.value.value?.find((row) => standsFor(row, id))?.id ?? id;
  const rows: Resource<Instance[]> = useCollection<Instance>(
    {
      all: async () => (filter ? readRecentInstances({ workspace, kind, ...filter }, jobs) : []),
      one: (id) => readOne(id, kind, workspace),
      idOf: ({ id }) => id,
      changed: (event) => filter && (event.job ?? rowOf(event.instance)), // an array or a gang is one row
    },
    [kind, workspace, JSON.stringify(filter), jobs],
  );
  return rows;
}

/** Reads an instance after a change; undefined: the instance doesn't belong to the list. */
async function readOne(id: string, kind: Kind, workspace: string): Promise<Instance | undefined> {
  const instance = await readWholeJob(id);
  const isListed =
    instance?.kind === kind &&
    instance.status !== "DELETED" &&
    ["*", findWorkspace(instance.workspace)?.slug, instance.workspace].includes(workspace);
  return isListed ? instance : undefined;
}
