// The dialog that changes the name, the description, the resources, the secrets and the time limits of an instance.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../api";
import { berth, quote } from "../commands";
import { readRun, useSecrets } from "../data";
import { useResource } from "../live";
import type { Instance } from "../model";
import type { components } from "../native.gen";
import { isMe } from "../people";
import { Action, Dialog, Field } from "./controls";
import { Command } from "./copy";
import { toast } from "./toasts";

/**
 * Changes the given fields of an instance, and returns the server's notice about any that have no immediate effect.
 * With ifIndex, the request fails if the instance has changed in any way, even just its status.
 */
export async function update({ id, workspace }: Instance, body: components["schemas"]["UpdateInstanceRequest"], ifIndex?: number) {
  const request = api.PATCH("/berth/v1/instances/{id}", {
    params: { path: { id }, query: { workspace }, header: ifIndex ? { "If-Match": `"${ifIndex}"` } : undefined },
    body,
  });
  await bodyOf(request);
  return (await request).response.headers.get("X-Berth-Notice") ?? "";
}

/** The inputs for resources. A typed number times scale is the value of the field; unit follows the number on the command line. */
const amounts = [
  { flag: "gpus", label: "GPUs", field: "gpu_count", scale: 1, unit: "" },
  { flag: "cpus", label: "CPUs (0 for auto)", field: "cpu_milli", scale: 1000, unit: "" },
  { flag: "memory", label: "Memory (GiB, 0 for auto)", field: "memory_mib", scale: 1024, unit: "GiB" },
  { flag: "storage", label: "Storage (GiB)", field: "storage_mib", scale: 1024, unit: "GiB" },
] as const;

/** The inputs for time limits, in hours. An active run gets these limits at once. */
const limits = [
  { flag: "max-duration", label: "Time limit (hours, 0 for none)", field: "max_duration_seconds" },
  { flag: "idle-timeout", label: "Idle timeout (hours, 0 to disable)", field: "idle_timeout_seconds" },
] as const;

/** Returns the variables that secrets filled in the latest run. The API doesn't list an instance's own. */
function useAttachedSecrets({ run }: Instance): string[] {
  const spec = useResource(async () => (run ? readRun(run) : undefined), [run]).value.value?.spec;
  return spec?.secrets?.map(({ name, env }) => env || name) ?? [];
}

export function Settings({ instance, onClose, onChange }: { instance: Instance; onClose: () => void; onChange?: () => void }) {
  const typed = useSignal<Record<string, string>>({}); // by flag; only the inputs that the user has changed
  const isWaiting = instance.latest_run?.phase === "pending";
  const bind = (flag: string, present: string | number) => ({
    name: flag,
    value: typed.value[flag] ?? String(present),
    onInput: (event: { currentTarget: { value: string } }) => (typed.value = { ...typed.value, [flag]: event.currentTarget.value }),
  });
  const { name, description, secret, "removed-secret": removed } = typed.value;
  const secrets = new Set(useSecrets(instance.workspace).value.value?.map(({ name }) => name));
  const attached = useAttachedSecrets(instance);
  const resized = amounts.filter(({ flag }) => typed.value[flag]);
  const timed = limits.filter(({ flag }) => typed.value[flag]);
  const flags = [
    ...Object.entries({ name, description }).flatMap(([flag, text]) => (text === undefined ? [] : `--${flag} ${quote(text)}`)),
    ...resized.map(({ flag, unit }) => `--${flag} ${typed.value[flag]}${unit}`),
    ...timed.map(({ flag }) => `--${flag} ${typed.value[flag]}h`),
    ...(secret ? [`--secret ${secret}`] : []),
    ...(removed ? [`--env ${removed}=`] : []),
  ];
  const save = async () => {
    const resources = Object.fromEntries(resized.map(({ flag, field, scale }) => [field, Math.round(Number(typed.value[flag]) * scale)]));
    const seconds = Object.fromEntries(timed.map(({ flag, field }) => [field, Math.round(Number(typed.value[flag]) * 3600)]));
    const env = removed ? [{ name: removed, value: "" }] : undefined; // a variable replaces the secret of the same name
    const notice = await update(instance, { name, description, resources, ...seconds, env, secrets: secret ? [{ name: secret }] : undefined });
    if (notice) toast("Changes saved", { detail: notice });
    onChange?.();
    onClose();
  };
  return (
    <Dialog title={`Edit ${instance.name}`} onClose={onClose}>
      <div class="content">
        <Field label="Description">
          <input {...bind("description", instance.description)} />
        </Field>
        <Field label="Name">
          <input {...bind("name", instance.name)} />
        </Field>
        {limits.map(({ flag, label, field }) => (
          <Field key={flag} label={label}>
            <input type="number" min="0" step="any" {...bind(flag, (instance[field] ?? 0) / 3600)} />
          </Field>
        ))}
        <p>
          {isWaiting
            ? "Changes apply to the queued run, which keeps its place in the queue."
            : "The settings above apply immediately. Those below apply on the next start. Files are kept."}
        </p>
        {amounts.map(({ flag, label, field, scale }) => (
          <Field key={flag} label={label}>
            <input type="number" min="0" step={scale === 1 ? "1" : "any"} {...bind(flag, (instance.resources[field] ?? 0) / scale)} />
          </Field>
        ))}
        {isMe(instance.owner) && (
          <Field label="Add a secret" hint={!secrets.size && "To create one, choose Secrets in the account menu"}>
            <select {...bind("secret", "")}>
              <option value="">None</option>
              {[...secrets].map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </Field>
        )}
        {attached.length > 0 && (
          <Field label="Remove a secret">
            <select {...bind("removed-secret", "")}>
              <option value="">None</option>
              {attached.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </Field>
        )}
        <footer>
          <Command text={berth("set", instance, flags.join(" ") || "--help")} />
          <Action kind="primary" disabled={flags.length === 0} run={save}>
            Save
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
