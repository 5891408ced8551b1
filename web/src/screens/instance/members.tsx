// The members of an array.
import { api, listAll } from "../../api";
import { Empty, Failure } from "../../components/basics";
import { statusOf } from "../../components/status";
import { type Column, Table } from "../../components/table";
import { readInstance } from "../../data";
import { useCollection } from "../../live";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";
import { CostCell, StatusCell } from "../instances/cells";
import type { TabProps } from "./tab";

const valuesOf = ({ values = {} }: Instance) =>
  Object.entries(values)
    .map(([name, value]) => `${name}=${value}`)
    .join(" ");

const columns: Column<Instance>[] = [
  { title: "Member", width: "20%", cell: (member) => <a href={instanceHref(member)}>{member.name}</a> },
  { title: "Status", sort: statusOf, cell: (member) => <StatusCell instance={member} /> },
  { title: "Values", priority: 2, sort: valuesOf, cell: (member) => <span title={valuesOf(member)}>{valuesOf(member)}</span> },
  { title: "Cost", priority: 2, width: "90px", align: "right", sort: ({ cost_micro_usd }) => cost_micro_usd ?? 0, cell: (member) => <CostCell instance={member} /> },
];

export function Members({ instance: array }: TabProps) {
  const { value, error } = useCollection<Instance>(
    {
      all: () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array: array.id, ...page } } })),
      one: readInstance,
      idOf: ({ id }) => id,
      changed: (event) => (event.array === array.id ? event.instance : undefined),
    },
    [array.id, array.job_array?.counts.cancelled], // members that never were in the queue are cancelled without events
  );
  return (
    <>
      <Failure error={error.value} />
      {value.value ? <Table label="Members" rows={value.value} columns={columns} idOf={({ id }) => id} /> : <Empty>Loading…</Empty>}
    </>
  );
}
