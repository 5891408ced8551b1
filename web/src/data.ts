// Data that several screens read.
import { api, ApiError, bodyOf, listAll } from "./api";
import { eventsOf, useResource } from "./live";
import type { Device, Instance, Listing, NamedSecret, Node, Overview, OwnWorkspace, Sample, Run, Volume, WorkspaceUsage } from "./model";
import type { paths } from "./native.gen";

export const useNodes = () =>
  useResource(() => listAll<Node>((page) => api.GET("/berth/v1/nodes", { params: { query: page } })), [], {
    changedBy: eventsOf("node.", "run."),
  });

/** Reads the GPUs of a host, or of all hosts. */
export const readDevices = (node?: string) =>
  listAll<Device>((page) => api.GET("/berth/v1/devices", { params: { query: { node, ...page } } }));

/** Keeps the GPUs of a host, or of all hosts, up to date. */
export const useDevices = (node?: string) =>
  useResource(() => readDevices(node), [node], {
    changedBy: eventsOf("device.", "node.", "run."),
  });

/** Reads every 10 s what the GPUs of a host, or of all hosts, have measured. The result has the samples by UUID. */
export const useDeviceMetrics = (node?: string) =>
  useResource(
    async () => {
      const samples = await listAll<Sample>((page) => api.GET("/berth/v1/devices/metrics", { params: { query: { node, ...page } } }));
      return new Map(samples.map((sample) => [sample.uuid, sample]));
    },
    [node],
    { polls: true },
  );

export const useStatus = () =>
  useResource(async () => (await bodyOf(api.GET("/berth/v1/status"))) as Overview, [], {
    changedBy: eventsOf("node.", "device.", "run.", "instance.", "cluster.", "kill_switch.", "price."),
  });

type InstanceQuery = NonNullable<paths["/berth/v1/instances"]["get"]["parameters"]["query"]>;

/** How many waiting jobs, and how many ended jobs, the page reads at first. A cluster may have 100,000. */
export const recentJobs = 100;

/** Reads the instances, with only the newest of the waiting jobs and of the ended jobs. */
export const readRecentInstances = (query: InstanceQuery, jobs = recentJobs) => readInstances({ ...query, max_waiting: jobs, max_ended: jobs });

/** Reads all matching instances. */
export const readInstances = (query: InstanceQuery) =>
  listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { ...query, ...page } } }));

/** Returns a word of a search that a name may contain: the longest. */
export const searchedName = (text: string) => text.split(/\s+/).reduce((a, b) => (b.length > a.length ? b : a));

/** Returns the rows of both lists, each once. */
export const withOlder = (recent: Instance[], older: Instance[] = []) => [
  ...new Map([...older, ...recent].map((instance) => [instance.id, instance])).values(),
];

function unlessNotFound(error: unknown): undefined {
  if (!(error instanceof ApiError && error.code === "not_found")) throw error;
}

/** Returns undefined if the instance was deleted. */
export const readInstance = (id: string) =>
  bodyOf(api.GET("/berth/v1/instances/{id}", { params: { path: { id } } })).catch(unlessNotFound) as Promise<Instance | undefined>;

/** Returns undefined if the volume was deleted. */
export const readVolume = (id: string) =>
  bodyOf(api.GET("/berth/v1/volumes/{id}", { params: { path: { id } } })).catch(unlessNotFound) as Promise<Volume | undefined>;

/** Reads an instance, or the whole gang if the instance is a rank of a gang; undefined: the instance is gone. */
export async function readWholeJob(id: string): Promise<Instance | undefined> {
  const instance = await readInstance(id);
  return instance?.group ? readInstance(instance.group) : instance;
}

export const readRun = (id: string) => bodyOf(api.GET("/berth/v1/runs/{id}", { params: { path: { id } } })) as Promise<Run>;

/** Reads all runs of an instance, the oldest first. */
export const readRuns = (id: string) =>
  listAll<Run>((page) => api.GET("/berth/v1/instances/{id}/runs", { params: { path: { id }, query: page } }));

/** Reads the directory in which relative paths of "berth cp" begin. Its files are kept when the instance stops. */
export async function readStartDirectory({ id }: Instance): Promise<string> {
  return (await readInstance(id))?.start_dir || "/";
}

/** Returns what runs cost together, in micro-USD an hour. */
export const rateOf = (runs: { rate_micro_usd_per_hour?: number }[]) =>
  runs.reduce((sum, run) => sum + (run.rate_micro_usd_per_hour ?? 0), 0);

/**
 * Reads the budgets and the current runs of workspaces. Money is spent without events, so the page also
 * reads a few workspaces again every 10 s.
 */
export const useWorkspaceUsages = (workspaces: OwnWorkspace[]) =>
  useResource(
    () =>
      Promise.all(
        workspaces.map(
          async ({ id }) => (await bodyOf(api.GET("/berth/v1/workspaces/{id}/usage", { params: { path: { id } } }))) as WorkspaceUsage,
        ),
      ),
    [workspaces.map(({ id }) => id).join()],
    { polls: workspaces.length <= 3, changedBy: eventsOf("workspace.", "kill_switch.", "run.") },
  );

/** Lists the secrets in a workspace that the user can use. */
export const useSecrets = (id: string) =>
  useResource(
    () => listAll<NamedSecret>((page) => api.GET("/berth/v1/workspaces/{id}/secrets", { params: { path: { id }, query: page } })),
    [id],
    { changedBy: eventsOf("secret.") },
  );

/** Lists a directory in an instance or a detached volume. */
export const listFiles = (id: string, path: string) =>
  bodyOf(api.GET("/berth/v1/instances/{id}/files/list", { params: { path: { id }, query: { path } } })) as Promise<Listing>;
