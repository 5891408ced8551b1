// The Instances and Jobs screens, which share one list.
import { useMemo } from "preact/hooks";
import { Person } from "../../components/badges";
import { Connect } from "../../components/connect";
import { CopyLine } from "../../components/copy";
import { MoreActions } from "../../components/lifecycle";
import { Empty, Skeleton, Problem } from "../../components/placeholders";
import { Head } from "../../components/sections";
import { statusOf, statusWords } from "../../components/status";
import { type Column, Table } from "../../components/table";
import { count } from "../../format";
import { findWorkspace, canChange } from "../../me";
import type { Instance } from "../../model";
import { href, query } from "../../router";
import { session } from "../../session";
import { type Activity, useActivity } from "./activity";
import { CostCell, CpuCell, EndCell, GpuCell, NameCell, StatusCell } from "./cells";
import { clearFilters, Filters, hasChosenStatus, searched, workspaceFilter } from "./filters";
import { type Kind, useInstances } from "./rows";
import { OwnWork, titleOf } from "./summary";

/** The wording for each kind of list. */
const texts = {
  interactive: {
    title: "Instances",
    create: "New instance",
    noun: "instance",
    what: "An instance is a notebook, shell, or desktop with persistent storage.",
  },
  job: {
    title: "Jobs",
    create: "New job",
    noun: "job",
    what: "A job runs a command to completion and saves the results. It's queued until resources are available.",
  },
};

/** The examples that an empty list shows, each as a title, a description and a command. */
const examples = {
  interactive: [
    ["Open a notebook", "Run Jupyter on a GPU from your browser.", "berth up nb -t jupyter-notebook --gpus 1"],
    ["Get a shell", "Open a terminal in any container image.", "berth up dev --gpus 1 && berth shell dev"],
  ],
  job: [
    ["Run a command", "Logs and results are saved.", "berth run check --gpus 1 --image debian:12 -- nvidia-smi"],
    [
      "Run a sweep",
      "Run one job per value and compare the results.",
      "berth run lr --sweep lr=0.1,0.01 --image debian:12 -- echo {lr}",
    ],
  ],
};

export function List({ kind }: { kind: Kind }) {
  const { title, create, noun, what } = texts[kind];
  const { resource, all, counts, unread, readMore } = useInstances(kind, workspaceFilter());
  const activity = useActivity(workspaceFilter());
  const isWriter = !session.value?.read_only;
  const columns = useMemo(() => columnsOf(activity, isWriter), [activity, isWriter]);

  // Filter in two steps, because the status buttons show counts from before the status filter is applied.
  const found = useMemo(() => searched(all ?? []), [all, query("q"), query("owner")]);
  const rows = useMemo(() => found.filter(hasChosenStatus), [found, query("status")]);
  const workspace = findWorkspace(query("workspace"))?.slug;

  const isLoading = !all && !resource.error.value;
  const hasAny = !!all?.length;
  const heading = all ? titleOf(counts, noun, workspace) : title;
  const sentence = all && (hasAny ? <OwnWork all={all} noun={noun} activity={activity} /> : what);

  // An empty workspace still shows the filters, so that the user can switch to another one.
  const showsFilters = hasAny || (query("workspace") && !isLoading);

  return (
    <>
      <Head title={heading} sentence={isLoading ? <Skeleton width={300} /> : sentence}>
        {kind === "job" && hasAny && (
          <a class="button" href={href("compare")}>
            Compare
          </a>
        )}
        {isWriter && (
          <a class="button primary" href={createHref(kind, workspace)}>
            {create}
          </a>
        )}
      </Head>
      {showsFilters && <Filters counts={counts} found={found} shown={rows.length} noun={noun} />}
      <Problem of={resource} />
      {unread > 0 && (
        <p class="small soft" role="note">
          {count(unread, `older ${noun}`)} {unread === 1 ? "isn't" : "aren't"} shown. Search by name to find older{" "}
          {noun}s.{" "}
          {readMore && (
            <button type="button" class="link" onClick={readMore}>
              Show more
            </button>
          )}
        </p>
      )}
      {rows.length > 0 && <Table label={title} rows={rows} columns={columns} idOf={({ id }) => id} />}
      {rows.length === 0 && hasAny && (
        <Empty>
          No matching {noun}s.{" "}
          <button type="button" class="link" onClick={clearFilters}>
            Clear filters
          </button>
        </Empty>
      )}
      {all?.length === 0 && isWriter && <Examples kind={kind} />}
      {isLoading && <LoadingRows />}
    </>
  );
}

/** Returns the link to the create form, with the kind and workspace preselected. */
function createHref(kind: Kind, workspace: string | undefined): string {
  const parameters = new URLSearchParams();
  if (kind === "job") parameters.set("kind", kind);
  if (workspace) parameters.set("workspace", workspace);

  const search = parameters.toString();
  return href(search ? `create?${search}` : "create");
}

const Examples = ({ kind }: { kind: Kind }) => (
  <ul class="starts">
    {examples[kind].map(([title, text, command]) => (
      <li key={title}>
        <h2>{title}</h2>
        <p>{text}</p>
        <CopyLine text={command} />
      </li>
    ))}
  </ul>
);

const LoadingRows = () => (
  <ul class="loading-rows">
    {[140, 100, 120].map((width) => (
      <li key={width}>
        <Skeleton width={width} />
        <Skeleton width={2 * width} />
      </li>
    ))}
  </ul>
);

const statusOrder = (instance: Instance) => statusWords.findIndex(([status]) => status === statusOf(instance));

const columnsOf = (activity: Activity, hasActions: boolean): Column<Instance>[] => [
  { title: "Name", sort: ({ name }) => name, cell: (instance) => <NameCell instance={instance} /> },
  { title: "Status", sort: statusOrder, cell: (instance) => <StatusCell instance={instance} activity={activity} /> },
  {
    title: "Owner",
    priority: 2,
    width: "10%",
    sort: ({ owner }) => owner,
    cell: ({ owner }) => <Person user={owner} />,
  },
  {
    title: "GPUs",
    priority: 2,
    width: "176px",
    sort: ({ resources, gang_jobs }) => (resources.gpu_count ?? 0) * (gang_jobs?.length ?? 1),
    cell: (instance) => <GpuCell instance={instance} activity={activity} />,
  },
  {
    title: "CPU / memory",
    priority: 3,
    width: "128px",
    cell: (instance) => <CpuCell instance={instance} activity={activity} />,
  },
  {
    title: "Ends",
    priority: 3,
    width: "104px",
    sort: ({ ends_at }) => Date.parse(ends_at ?? "9999"), // instances without an end sort last
    cell: (instance) => <EndCell instance={instance} />,
  },
  {
    title: "Cost",
    priority: 2,
    width: "116px",
    align: "right",
    sort: ({ cost_micro_usd }) => cost_micro_usd ?? 0,
    cell: (instance) => <CostCell instance={instance} />,
  },
  ...(hasActions ? [actionsColumn] : []),
];

const actionsColumn: Column<Instance> = {
  title: "Actions",
  isTitleHidden: true,
  width: "116px",
  align: "right",
  cell: (instance) => <Actions instance={instance} />,
};

function Actions({ instance }: { instance: Instance }) {
  if (!canChange(instance)) return <Connect instance={instance} />;
  return (
    <span class="row-actions">
      <Connect instance={instance} />
      <MoreActions instance={instance} hasStop />
    </span>
  );
}
