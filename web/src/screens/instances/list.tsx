// The lists of instances and of jobs.
import { useMemo } from "preact/hooks";
import { api, listAll, type PageQuery } from "../../api";
import { Empty, Failure } from "../../components/basics";
import { Connect } from "../../components/connect";
import { Lifecycle } from "../../components/lifecycle";
import { Menu } from "../../components/menu";
import { statusOf } from "../../components/status";
import { type Column, Table } from "../../components/table";
import { readInstance } from "../../data";
import { useCollection } from "../../live";
import { findWorkspace, mayChange, me } from "../../me";
import type { Instance } from "../../model";
import { href, query } from "../../router";
import { CostCell, CpuCell, EndCell, GpuCell, NameCell, StatusCell } from "./cells";
import { Filters, instanceFilter, workspaceFilter } from "./filters";
import { useRunReadings } from "./readings";

type Kind = "interactive" | "job";

const texts = {
  interactive: { title: "Instances", create: "New instance", noun: "instance", none: "No instances yet. An instance is a notebook, a shell or a desktop that keeps its files." },
  job: { title: "Jobs", create: "New job", noun: "job", none: "No jobs yet. A job runs a command to its end, and waits until GPUs are free." },
};

export function List({ kind }: { kind: Kind }) {
  const text = texts[kind];
  const { value, error } = useInstances(kind, workspaceFilter());
  const columns = useColumns(!me.value?.read_only);
  const all = value.value;
  const rows = useMemo(() => all?.filter(instanceFilter()), [all, query("q"), query("status"), query("mine")]);
  const workspace = findWorkspace(query("workspace"));
  const form = new URLSearchParams({ ...(kind === "job" && { kind }), ...(workspace && { workspace: workspace.slug }) }).toString();
  return (
    <>
      <div class="title">
        <h1>{workspace ? `${text.title} in ${workspace.slug}` : text.title}</h1>
        {!me.value?.read_only && (
          <a class="button primary rest" href={href(form ? `create?${form}` : "create")}>
            {text.create}
          </a>
        )}
      </div>
      {!!all?.length && <Filters rows={all} shown={rows!.length} noun={text.noun} />}
      <Failure error={error.value} />
      {rows && rows.length > 0 && <Table label={text.title} rows={rows} columns={columns} idOf={({ id }) => id} />}
      {rows?.length === 0 && <Empty>{all?.length ? "Nothing matches the filters." : text.none}</Empty>}
      {!rows && !error.value && <Empty>Loading…</Empty>}
    </>
  );
}

/** Reads the instances or jobs, and follows their changes. */
function useInstances(kind: Kind, workspace: string) {
  const readPage = (page: PageQuery) => api.GET("/berth/v1/instances", { params: { query: { workspace, kind, ...page } } });
  return useCollection<Instance>(
    {
      all: async () => (await listAll<Instance>(readPage)).sort(kind === "job" ? byAge : byName),
      one: (id) => readOne(id, kind, workspace),
      idOf: ({ id }) => id,
      changed: (event) => event.array ?? event.instance, // an array is one row
    },
    [kind, workspace],
  );
}

/** Reads an instance after a change; undefined: the instance doesn't belong to the list. */
async function readOne(id: string, kind: Kind, workspace: string): Promise<Instance | undefined> {
  const instance = await readInstance(id);
  const isListed = instance?.kind === kind && instance.status !== "DELETED" && ["*", findWorkspace(instance.workspace)?.slug, instance.workspace].includes(workspace);
  return isListed ? instance : undefined;
}

const names = new Intl.Collator("en", { numeric: true }); // run-2 before run-10
const byName = (a: Instance, b: Instance) => names.compare(a.name, b.name);
const byAge = (a: Instance, b: Instance) => (a.created_at > b.created_at ? -1 : 1);

function useColumns(hasActions: boolean): Column<Instance>[] {
  const readings = useRunReadings(workspaceFilter()).value;
  return useMemo(
    () => [
      { title: "Name", sort: ({ name }) => name, cell: (instance) => <NameCell instance={instance} /> },
      { title: "Status", sort: statusOf, cell: (instance) => <StatusCell instance={instance} /> },
      { title: "Owner", priority: 2, width: "8%", sort: ({ owner }) => owner, cell: ({ owner }) => <span title={owner}>{owner}</span> },
      { title: "GPUs", priority: 2, width: "170px", sort: ({ resources }) => resources.gpu_count ?? 0, cell: (instance) => <GpuCell instance={instance} readings={readings} /> },
      { title: "CPU, memory", priority: 3, width: "170px", cell: (instance) => <CpuCell instance={instance} readings={readings} /> },
      { title: "Cost", priority: 2, width: "90px", align: "right", sort: ({ cost_micro_usd }) => cost_micro_usd ?? 0, cell: (instance) => <CostCell instance={instance} /> },
      { title: "Ends", priority: 3, width: "112px", sort: ({ ends_at }) => ends_at ?? "~", cell: (instance) => <EndCell instance={instance} /> },
      ...(hasActions ? [actions] : []),
    ],
    [readings, hasActions],
  );
}

const actions: Column<Instance> = { title: "Actions", width: "136px", align: "right", cell: (instance) => <Actions instance={instance} /> };

function Actions({ instance }: { instance: Instance }) {
  if (!mayChange(instance)) return <Connect instance={instance} />;
  return (
    <span class="row-actions">
      <Connect instance={instance} />
      <Menu text="⋯" kind="icon" label={`More actions for ${instance.name}`}>
        {(close) => <Lifecycle instance={instance} onChange={close} />}
      </Menu>
    </span>
  );
}
