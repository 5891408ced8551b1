// The dialog for editing an instance's name, description, resources, secrets and time limits.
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
 * Changes the given fields of an instance. Returns the server's notice about changes that don't take effect
 * immediately, or "" if there is none.
 *
 * ifIndex is the version of the instance that the caller last saw. If it's set, the request fails if the instance
 * has changed in any way since then, even just its status.
 */
export async function update(
  { id, workspace }: Instance,
  body: components["schemas"]["UpdateInstanceRequest"],
  ifIndex?: number,
) {
  const request = api.PATCH("/berth/v1/instances/{id}", {
    params: { path: { id }, query: { workspace }, header: ifIndex ? { "If-Match": `"${ifIndex}"` } : undefined },
    body,
  });
  await bodyOf(request);

  const { response } = await request;
  return response.headers.get("X-Berth-Notice") ?? "";
}

const secondsPerHour = 3600;

/**
 * The resource inputs. The typed number is multiplied by scale to get the value of the API field. On the command line,
 * it's followed by unit.
 */
const amounts = [
  { flag: "gpus", label: "GPUs", field: "gpu_count", scale: 1, unit: "" },
  { flag: "cpus", label: "CPUs (0 for auto)", field: "cpu_milli", scale: 1000, unit: "" },
  { flag: "memory", label: "Memory (GiB, 0 for auto)", field: "memory_mib", scale: 1024, unit: "GiB" },
  { flag: "storage", label: "Storage (GiB)", field: "storage_mib", scale: 1024, unit: "GiB" },
] as const;

/** The time limit inputs, in hours. Changes to these apply to an active run immediately. */
const limits = [
  { flag: "max-duration", label: "Time limit (hours, 0 for none)", field: "max_duration_seconds" },
  { flag: "idle-timeout", label: "Idle timeout (hours, 0 to disable)", field: "idle_timeout_seconds" },
] as const;

/**
 * Returns the names of the environment variables that are set from secrets. The API doesn't list them for an
 * instance, so they're read from the instance's latest run.
 */
function useAttachedSecrets({ run }: Instance): string[] {
  const latestRun = useResource(async () => (run ? readRun(run) : undefined), [run]);
  const spec = latestRun.value.value?.spec;
  return spec?.secrets?.map(({ name, env }) => env || name) ?? [];
}

interface SettingsProps {
  instance: Instance;
  onClose: () => void;
  onChange?: () => void;
}

export function Settings({ instance, onClose, onChange }: SettingsProps) {
  // The text of the inputs that the user has changed, keyed by flag.
  const typed = useSignal<Record<string, string>>({});
  const queued = instance.latest_run?.phase === "pending";

  // Returns the props for an input. It shows the current value until the user edits it, and stores edits in typed.
  const bind = (flag: string, current: string | number) => ({
    name: flag,
    value: typed.value[flag] ?? String(current),
    onInput: (event: { currentTarget: { value: string } }) => {
      typed.value = { ...typed.value, [flag]: event.currentTarget.value };
    },
  });

  const { name, description, secret: addedSecret, "removed-secret": removedSecret } = typed.value;
  const changedAmounts = amounts.filter(({ flag }) => typed.value[flag]);
  const changedLimits = limits.filter(({ flag }) => typed.value[flag]);

  const workspaceSecrets = useSecrets(instance.workspace);
  const secrets = new Set(workspaceSecrets.value.value?.map(({ name }) => name));
  const attached = useAttachedSecrets(instance);

  // Build the flags of the equivalent "berth set" command.
  const flags: string[] = [];
  if (name !== undefined) flags.push(`--name ${quote(name)}`);
  if (description !== undefined) flags.push(`--description ${quote(description)}`);
  for (const { flag, unit } of changedAmounts) flags.push(`--${flag} ${typed.value[flag]}${unit}`);
  for (const { flag } of changedLimits) flags.push(`--${flag} ${typed.value[flag]}h`);
  if (addedSecret) flags.push(`--secret ${addedSecret}`);
  if (removedSecret) flags.push(`--env ${removedSecret}=`);

  const save = async () => {
    const scaled = (flag: string, scale: number) => Math.round(Number(typed.value[flag]) * scale);
    const resources = Object.fromEntries(changedAmounts.map(({ flag, field, scale }) => [field, scaled(flag, scale)]));
    const seconds = Object.fromEntries(changedLimits.map(({ flag, field }) => [field, scaled(flag, secondsPerHour)]));

    const notice = await update(instance, {
      name,
      description,
      resources,
      ...seconds,
      // Setting a variable removes the secret of the same name.
      env: removedSecret ? [{ name: removedSecret, value: "" }] : undefined,
      secrets: addedSecret ? [{ name: addedSecret }] : undefined,
    });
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
            <input type="number" min="0" step="any" {...bind(flag, (instance[field] ?? 0) / secondsPerHour)} />
          </Field>
        ))}
        <p>
          {queued
            ? "Changes apply to the queued run, which keeps its place in the queue."
            : "The settings above apply immediately. Those below apply on the next start. Files are kept."}
        </p>
        {amounts.map(({ flag, label, field, scale }) => (
          <Field key={flag} label={label}>
            <input
              type="number"
              min="0"
              step={scale === 1 ? "1" : "any"}
              {...bind(flag, (instance.resources[field] ?? 0) / scale)}
            />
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
