// The dialog that changes the name, the description and the resources of an instance.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../api";
import { berth, quote } from "../commands";
import type { Instance } from "../model";
import type { components } from "../native.gen";
import { Action, Command, Dialog, Field } from "./basics";

/** Changes an instance, unless the instance has changed since the page has read it. */
export const update = ({ id, workspace, modify_index }: Instance, body: components["schemas"]["UpdateInstanceRequest"]) =>
  bodyOf(api.PATCH("/berth/v1/instances/{id}", { params: { path: { id }, query: { workspace }, header: { "If-Match": `"${modify_index}"` } }, body }));

/** The inputs for resources. A typed number times scale is the value of the field; unit follows the number on the command line. */
const amounts = [
  { flag: "gpus", label: "GPUs", field: "gpu_count", scale: 1, unit: "" },
  { flag: "cpus", label: "CPU cores", field: "cpu_milli", scale: 1000, unit: "" },
  { flag: "memory", label: "Memory in GiB", field: "memory_mib", scale: 1024, unit: "GiB" },
  { flag: "storage", label: "Storage in GiB", field: "storage_mib", scale: 1024, unit: "GiB" },
] as const;

export function Settings({ instance, onClose, onChange }: { instance: Instance; onClose: () => void; onChange?: () => void }) {
  const typed = useSignal<Record<string, string>>({}); // by flag; only the inputs that the user has changed
  const isStopped = instance.status === "STOPPED" || instance.status === "FAILED";
  const bind = (flag: string, present: string | number) => ({
    name: flag,
    value: typed.value[flag] ?? String(present),
    onInput: (event: { currentTarget: { value: string } }) => (typed.value = { ...typed.value, [flag]: event.currentTarget.value }),
  });
  const { name, description } = typed.value;
  const resized = amounts.filter(({ flag }) => typed.value[flag]);
  const flags = [
    ...Object.entries({ name, description }).flatMap(([flag, text]) => (text === undefined ? [] : `--${flag} ${quote(text)}`)),
    ...resized.map(({ flag, unit }) => `--${flag} ${typed.value[flag]}${unit}`),
  ];
  const save = async () => {
    const resources = Object.fromEntries(resized.map(({ flag, field, scale }) => [field, Math.round(Number(typed.value[flag]) * scale)]));
    await update(instance, { name, description, resources });
    onChange?.();
    onClose();
  };
  return (
    <Dialog title={`Edit ${instance.name}`} onClose={onClose}>
      <div class="content">
        <Field label="Description">
          <input {...bind("description", instance.description)} />
        </Field>
        <p>{isStopped ? "The name and the resources apply from the next start. All files stay." : `To change the name or the resources, stop ${instance.name} first.`}</p>
        <Field label="Name">
          <input {...bind("name", instance.name)} disabled={!isStopped} />
        </Field>
        {amounts.map(({ flag, label, field, scale }) => (
          <Field key={flag} label={label}>
            <input type="number" min="0" step={scale === 1 ? "1" : "any"} {...bind(flag, (instance.resources[field] ?? 0) / scale)} disabled={!isStopped} />
          </Field>
        ))}
        <footer>
          <Command text={berth("instance set", instance, flags.join(" ") || "--help")} />
          <Action kind="primary" disabled={flags.length === 0} run={save}>
            Save
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
