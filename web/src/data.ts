// API requests that several screens share. The read functions fetch once, and the hooks keep their data up to date.
//
// An instance is a notebook, service or job. A run is one execution of an instance on a node.
import { api, ApiError, bodyOf, listAll } from "./api";
import { eventsOf, useResource } from "./live";
import type {
  Device,
  Instance,
  Listing,
  NamedSecret,
  Node,
  Overview,
  OwnWorkspace,
  Sample,
  Run,
  Volume,
  WorkspaceUsage,
} from "./model";
import type { paths } from "./native.gen";

/** Keeps the list of nodes up to date. */
export function useNodes() {
  const load = () => listAll<Node>((page) => api.GET("/berth/v1/nodes", { params: { query: page } }));
  return useResource(load, [], { changedBy: eventsOf("node.", "run.") });
}

/** Fetches the GPUs of one node, or of all nodes. */
export const readDevices = (node?: string) =>
  listAll<Device>((page) => api.GET("/berth/v1/devices", { params: { query: { node, ...page } } }));

/** Keeps the GPUs of one node, or of all nodes, up to date. */
export const useDevices = (node?: string) =>
  useResource(() => readDevices(node), [node], {
    changedBy: eventsOf("device.", "node.", "run."),
  });

/** Polls the latest GPU samples of one node, or of all nodes, every 10 seconds. The result is keyed by GPU UUID. */
export function useDeviceMetrics(node?: string) {
  const load = async () => {
    const samples = await listAll<Sample>((page) =>
      api.GET("/berth/v1/devices/metrics", { params: { query: { node, ...page } } }),
    );
    return new Map(samples.map((sample) => [sample.uuid, sample]));
  };
  return useResource(load, [node], { polls: true });
}

/** Keeps the cluster overview up to date. */
export function useStatus() {
  const load = async () => (await bodyOf(api.GET("/berth/v1/status"))) as Overview;
  return useResource(load, [], {
    changedBy: eventsOf("node.", "device.", "run.", "instance.", "cluster.", "kill_switch.", "price."),
  });
}

type InstanceQuery = NonNullable<paths["/berth/v1/instances"]["get"]["parameters"]["query"]>;

/** How many queued jobs, and how many finished jobs, are loaded at first. A cluster can have 100,000. */
export const recentJobs = 100;

/** Fetches the matching instances, but only the newest queued jobs and the newest finished jobs. */
export const readRecentInstances = (query: InstanceQuery, jobs = recentJobs) =>
  readInstances({ ...query, max_waiting: jobs, max_ended: jobs });

/** Fetches all matching instances. */
export const readInstances = (query: InstanceQuery) =>
  listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { ...query, ...page } } }));

/** Returns the longest word of a search query. That's the word to look for in instance names. */
export function searchedName(text: string): string {
  const words = text.split(/\s+/);
  return words.reduce((longest, word) => (word.length > longest.length ? word : longest));
}

/** Merges two lists of instances. If an instance is in both, the copy from recent is used. */
export function withOlder(recent: Instance[], older: Instance[] = []): Instance[] {
  const byId = new Map([...older, ...recent].map((instance) => [instance.id, instance]));
  return [...byId.values()];
}

/** Swallows a "not found" error and rethrows any other. */
function ignoreNotFound(error: unknown): undefined {
  const notFound = error instanceof ApiError && error.code === "not_found";
  if (!notFound) throw error;
}

/** Fetches an instance. Returns undefined if it was deleted. */
export function readInstance(id: string) {
  const request = api.GET("/berth/v1/instances/{id}", { params: { path: { id } } });
  return bodyOf(request).catch(ignoreNotFound) as Promise<Instance | undefined>;
}

/** Fetches a volume. Returns undefined if it was deleted. */
export function readVolume(id: string) {
  const request = api.GET("/berth/v1/volumes/{id}", { params: { path: { id } } });
  return bodyOf(request).catch(ignoreNotFound) as Promise<Volume | undefined>;
}

/**
 * Fetches an instance. If it belongs to a gang (a group of jobs that run together), the gang is fetched instead.
 * Returns undefined if the instance was deleted.
 */
export async function readWholeJob(id: string): Promise<Instance | undefined> {
  const instance = await readInstance(id);
  return instance?.group ? readInstance(instance.group) : instance;
}

export const readRun = (id: string) =>
  bodyOf(api.GET("/berth/v1/runs/{id}", { params: { path: { id } } })) as Promise<Run>;

/** Fetches all runs of an instance, oldest first. */
export const readRuns = (id: string) =>
  listAll<Run>((page) => api.GET("/berth/v1/instances/{id}/runs", { params: { path: { id }, query: page } }));

/** Fetches the base directory for relative paths in "berth cp". Files there are kept when the instance stops. */
export async function readStartDirectory({ id }: Instance): Promise<string> {
  const instance = await readInstance(id);
  return instance?.start_dir || "/";
}

/** Returns the combined cost of runs, in micro-USD per hour. */
export const rateOf = (runs: { rate_micro_usd_per_hour?: number }[]) =>
  runs.reduce((sum, run) => sum + (run.rate_micro_usd_per_hour ?? 0), 0);

const maxPolledWorkspaces = 3;

/**
 * Keeps the budgets and active runs of workspaces up to date. Spending doesn't produce events, so this also polls
 * every 10 seconds if there are only a few workspaces.
 */
export function useWorkspaceUsages(workspaces: OwnWorkspace[]) {
  const ids = workspaces.map(({ id }) => id);
  return useResource(() => Promise.all(ids.map(readWorkspaceUsage)), [ids.join()], {
    polls: workspaces.length <= maxPolledWorkspaces,
    changedBy: eventsOf("workspace.", "kill_switch.", "run."),
  });
}

async function readWorkspaceUsage(id: string) {
  const request = api.GET("/berth/v1/workspaces/{id}/usage", { params: { path: { id } } });
  return (await bodyOf(request)) as WorkspaceUsage;
}

/** Lists the secrets in a workspace that the user can use. */
export function useSecrets(id: string) {
  const load = () =>
    listAll<NamedSecret>((page) =>
      api.GET("/berth/v1/workspaces/{id}/secrets", { params: { path: { id }, query: page } }),
    );
  return useResource(load, [id], { changedBy: eventsOf("secret.") });
}

/** Lists a directory in an instance or a detached volume. */
export function listFiles(id: string, path: string) {
  const request = api.GET("/berth/v1/instances/{id}/files/list", { params: { path: { id }, query: { path } } });
  return bodyOf(request) as Promise<Listing>;
}

/** Starts downloading a file from an instance or a detached volume. */
export function openFile(id: string, path: string) {
  const params = { path: { id }, query: { path } };
  return bodyOf(api.GET("/berth/v1/instances/{id}/files/content", { params, parseAs: "stream" }));
}
