// Loads the rows of the instance and job lists. When there are many queued or finished jobs, it loads only the newest
// ones, plus the newest ones that match the filters.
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

/** The number of instances that have one owner and status. */
export type Count = Pick<StatusCount, "owner" | "status" | "count">;

/** Converts loaded rows to counts, with one entry for each row. */
export const countsOf = (rows: Instance[]): Count[] =>
  rows.map((row) => ({ owner: row.owner, status: statusOf(row), count: 1 }));

/** Adds up the counts that have the given status, or all of them if status is empty. */
export function sumOf(counts: Count[], status = ""): number {
  const matching = status ? counts.filter((counted) => counted.status === status) : counts;
  return matching.reduce((sum, counted) => sum + counted.count, 0);
}

/** Each click on "Show more" multiplies the job limit by this. */
const showMoreFactor = 5;

/** The highest job limit that "Show more" can reach. The server's own limit is twice as high. */
const maxJobs = 2500;

/** The latest rows of each list, so that going back to a list shows it immediately while it refreshes. */
const cachedRows = new Map<string, Instance[]>();

/**
 * Loads the instances or jobs and keeps them up to date. In the result:
 * - all holds the loaded rows in their default order, or is undefined until they first arrive.
 * - counts also covers the rows that weren't loaded, and unread is the number of those rows.
 * - readMore loads more rows. It's undefined once the limit can't be raised any further.
 */
export function useInstances(kind: Kind, workspace: string) {
  const limit = useSignal(recentJobs);

  // The limit applies to queued and finished jobs separately. The server never leaves out running jobs.
  const serverCounts = useCounts(kind, workspace);
  const queued = sumOf(serverCounts, "PENDING");
  const finished = sumOf(serverCounts) - queued - sumOf(serverCounts, "RUNNING");
  const isTruncated = kind === "job" && Math.max(queued, finished) > limit.value;

  const resource = useRows(kind, workspace, {}, limit.value);

  // If the list is truncated, a second request looks among the older jobs too.
  const olderFilter = filterForOlderJobs(queued > limit.value);
  const older = useRows(kind, workspace, isTruncated ? olderFilter : undefined, limit.value);

  const recentRows = resource.value.value;
  const olderRows = older.value.value;
  const sorted = useMemo(() => {
    if (!recentRows) return undefined;
    return ownWorkFirst(withOlder(recentRows, olderRows), session.value?.user);
  }, [recentRows, olderRows]);

  // Until the rows arrive, show the ones from the last visit.
  const cacheKey = JSON.stringify([session.value?.user, session.value?.workspace, kind, workspace]);
  if (sorted) cachedRows.set(cacheKey, sorted);
  const all = cachedRows.get(cacheKey);

  const counts = isTruncated ? serverCounts : countsOf(all ?? []);
  const unread = all && isTruncated ? sumOf(counts) - all.length : 0;
  const raiseLimit = () => {
    limit.value *= showMoreFactor;
  };
  const readMore = limit.value < maxJobs ? raiseLimit : undefined;

  return { resource, all, counts, unread, readMore };
}

type Filter = Pick<Parameters<typeof readRecentInstances>[0], "search" | "owner" | "status">;

/**
 * Returns which older jobs to add to a truncated list, or undefined for none. They're the ones that match the URL's
 * filters. Without filters, they're the user's own queued jobs, which a long queue could otherwise hide.
 */
function filterForOlderJobs(isQueueTruncated: boolean): Filter | undefined {
  const fromUrl = filterFromUrl();
  if (fromUrl) return fromUrl;
  return isQueueTruncated ? { owner: session.value?.user, status: "PENDING" } : undefined;
}

/** Returns the URL's filters in the form that the server takes, or undefined if there are none. */
function filterFromUrl(): Filter | undefined {
  const search = searchedName(query("q")) || undefined;
  const owner = query("owner") || undefined;

  // During a search, don't send the status filter, because the page shows the number of results for every status.
  const status = search ? undefined : (query("status") as Filter["status"]) || undefined;

  const filter = { search, owner, status };
  return Object.values(filter).some(Boolean) ? filter : undefined;
}

/** Loads the server's job counts. The list of instances is never truncated, so it doesn't need any. */
function useCounts(kind: Kind, workspace: string): Count[] {
  const read = async () => {
    if (kind !== "job") return [];

    const { items } = await bodyOf(api.GET("/berth/v1/instance-counts", { params: { query: { workspace } } }));
    return items.filter((counted) => counted.kind === kind);
  };

  return useResource(read, [kind, workspace], { changedBy: eventsOf("run.", "instance.") }).value.value ?? [];
}

/** Loads the rows that match filter and keeps them up to date. {} matches every row, and undefined loads nothing. */
function useRows(kind: Kind, workspace: string, filter: Filter | undefined, jobLimit: number) {
  // A job array, or a gang of jobs that run together, has a single row. An event about any of its jobs updates it.
  const rowOf = (id: string | undefined) => rows.value.value?.find((row) => standsFor(row, id))?.id ?? id;
  const rows: Resource<Instance[]> = useCollection<Instance>(
    {
      all: async () => (filter ? readRecentInstances({ workspace, kind, ...filter }, jobLimit) : []),
      one: (id) => readOne(id, kind, workspace),
      idOf: ({ id }) => id,
      changed: (event) => filter && (event.job ?? rowOf(event.instance)),
    },
    [kind, workspace, JSON.stringify(filter), jobLimit],
  );
  return rows;
}

/** Fetches an instance that has changed. Returns undefined if it doesn't belong in the list. */
async function readOne(id: string, kind: Kind, workspace: string): Promise<Instance | undefined> {
  const instance = await readWholeJob(id);
  if (instance?.kind !== kind || instance.status === "DELETED") return undefined;

  // The workspace filter is "*", a slug or an ID.
  const filtersThatMatch = ["*", findWorkspace(instance.workspace)?.slug, instance.workspace];
  return filtersThatMatch.includes(workspace) ? instance : undefined;
}
