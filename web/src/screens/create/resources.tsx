// GPUs, cores, memory and disk of a new instance.
import { HelpLink } from "../../components/help-link";
import { useNodes } from "../../data";
import { cores, size } from "../../format";
import { groupBy } from "../../lists";
import type { Device, Node } from "../../model";
import { Choice, type FormProps, NumberInput } from "./input";

const gib = 1024;

export function Resources({ devices, ...form }: FormProps & { devices: Device[] }) {
  const nodes = useNodes().value.value ?? [];
  const { gpu_count, cpu_milli, memory_mib, storage_mib } = form.template?.resources ?? {};
  // A share of a GPU is in the same list as the numbers of GPUs.
  const { gpus: count, "gpu-fraction": fraction } = form.draft.flags;
  const set = ({ gpus }: FormProps["draft"]["flags"]) => form.set(gpus.endsWith("%") ? { gpus: "1", "gpu-fraction": gpus } : { gpus, "gpu-fraction": "" });
  const gpus = { ...form, draft: { ...form.draft, flags: { gpus: fraction || count } }, set };

  return (
    <fieldset class="resources">
      <legend>Resources</legend>
      <Choice form={gpus} name="gpus" label="GPUs" path={["resources.gpu_count", "resources.gpu_fraction"]} options={counts(devices, nodes, gpu_count)} />
      {devices.length > 0 && <Choice form={form} name="gpu-type" label="GPU type" options={types(devices)} />}
      <NumberInput form={form} name="cpus" label="CPUs" step="any" placeholder={cpu_milli ? cores(cpu_milli) : "auto"} />
      <NumberInput form={form} name="memory" label="Memory (GiB)" step="any" placeholder={memory_mib ? String(memory_mib / gib) : "auto"} />
      <NumberInput form={form} name="storage" label="Storage (GiB)" step="any" placeholder={String((storage_mib || 10 * gib) / gib)} />
      {form.draft.kind === "job" && nodes.length > 1 && (
        <NumberInput
          form={form}
          name="gang"
          label="Ranks"
          path={["gang_size"]}
          step="1"
          min="2"
          placeholder="1"
          hint={<HelpLink to="users/gangs">For multi-node jobs</HelpLink>}
        />
      )}
    </fieldset>
  );
}

/**
 * Returns the numbers of GPUs that a host of the cluster has, and shares of a GPU if a host allows them.
 * The empty text stands for the number of the template.
 */
function counts(devices: Device[], nodes: Node[], standard = 0): [string, string][] {
  const perNode = groupBy(devices, ({ node }) => node);
  const most = Math.max(standard, ...[...perNode.values()].map((list) => list.length));
  const numbers = [...new Set([0, 1, 2, 3, 4, 6, 8, 12, 16, standard])].filter((count) => count <= most).sort((a, b) => a - b);
  const fractions = nodes.some(({ facts }) => facts.gpu_sharing) ? [10, 25, 50] : [];
  return [
    ...numbers.map((count): [string, string] => [count === standard ? "" : String(count), String(count || "None")]),
    ...fractions.map((fraction): [string, string] => [`${fraction}%`, `${fraction}% of a GPU`]),
  ];
}

/** Returns the types of the cluster's GPUs with their memory, and how many are free. */
function types(devices: Device[]): [string, string][] {
  const byType = groupBy(devices, ({ type = "" }) => type);
  const options = [...byType].map(([type, all]): [string, string] => {
    const free = all.filter(({ state }) => state === "free").length;
    return [type, `${type}, ${size(all[0].memory_mib)} (${free} of ${all.length} free)`];
  });
  return [["", "Any"], ...options.sort()];
}
