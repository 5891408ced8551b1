// The create form's inputs for GPUs, CPUs, memory and storage.
import { HelpLink } from "../../components/help-link";
import { useNodes } from "../../data";
import { cores, size } from "../../format";
import { groupBy } from "../../lists";
import type { Device, Node } from "../../model";
import { Choice, type FormProps, NumberInput } from "./input";

const mibPerGib = 1024;
const defaultStorageMib = 10 * mibPerGib;

export function Resources({ devices, ...form }: FormProps & { devices: Device[] }) {
  const nodes = useNodes().value.value ?? [];
  const { gpu_count, cpu_milli, memory_mib, storage_mib } = form.template?.resources ?? {};

  // One dropdown offers both whole GPUs and fractions of one, but the draft has a flag for each. gpuForm presents the
  // two flags to the dropdown as a single "gpus" flag.
  const { gpus: count, "gpu-fraction": fraction } = form.draft.flags;
  const setGpus = ({ gpus }: FormProps["draft"]["flags"]) => {
    const isFraction = gpus.endsWith("%");
    form.set(isFraction ? { gpus: "1", "gpu-fraction": gpus } : { gpus, "gpu-fraction": "" });
  };
  const gpuForm = { ...form, draft: { ...form.draft, flags: { gpus: fraction || count } }, set: setGpus };

  const defaultCpus = cpu_milli ? cores(cpu_milli) : "auto";
  const defaultMemory = memory_mib ? String(memory_mib / mibPerGib) : "auto";
  const defaultStorage = String((storage_mib || defaultStorageMib) / mibPerGib);

  return (
    <fieldset class="resources">
      <legend>Resources</legend>
      <Choice
        form={gpuForm}
        name="gpus"
        label="GPUs"
        path={["resources.gpu_count", "resources.gpu_fraction"]}
        options={countOptions(devices, nodes, gpu_count)}
      />
      {devices.length > 0 && <Choice form={form} name="gpu-type" label="GPU type" options={typeOptions(devices)} />}
      <NumberInput form={form} name="cpus" label="CPUs" step="any" placeholder={defaultCpus} />
      <NumberInput form={form} name="memory" label="Memory (GiB)" step="any" placeholder={defaultMemory} />
      <NumberInput form={form} name="storage" label="Storage (GiB)" step="any" placeholder={defaultStorage} />
      {/* A gang is a job that runs as several copies, called ranks, which start together. */}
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

const commonCounts = [0, 1, 2, 3, 4, 6, 8, 12, 16];
const commonPercentages = [10, 25, 50];

/**
 * Returns the GPU counts that fit on one node, followed by fractions of a GPU if any node allows sharing. The
 * template's own count is always included. That option's value is "", which tells the form to use the default.
 */
function countOptions(devices: Device[], nodes: Node[], templateCount = 0): [string, string][] {
  const byNode = groupBy(devices, ({ node }) => node);
  const gpusPerNode = [...byNode.values()].map((list) => list.length);
  const maxCount = Math.max(templateCount, ...gpusPerNode);

  const counts = [...new Set([...commonCounts, templateCount])]
    .filter((count) => count <= maxCount)
    .sort((a, b) => a - b);
  const fractions = nodes.some(({ facts }) => facts.gpu_sharing) ? commonPercentages : [];

  const countOption = (count: number): [string, string] => {
    const value = count === templateCount ? "" : String(count);
    const label = count ? String(count) : "None";
    return [value, label];
  };
  return [
    ...counts.map(countOption),
    ...fractions.map((fraction): [string, string] => [`${fraction}%`, `${fraction}% of a GPU`]),
  ];
}

/** Returns the cluster's GPU types, each labeled with its memory and how many are free. */
function typeOptions(devices: Device[]): [string, string][] {
  const byType = groupBy(devices, ({ type = "" }) => type);
  const options = [...byType].map(([type, gpus]): [string, string] => {
    const free = gpus.filter(({ state }) => state === "free").length;
    return [type, `${type}, ${size(gpus[0].memory_mib)} (${free} of ${gpus.length} free)`];
  });
  return [["", "Any"], ...options.sort()];
}
