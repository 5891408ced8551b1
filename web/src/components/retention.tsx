// When an instance is deleted automatically: at a time that the user has set (lifetime), or some time after the end of a job (retention).
// The storage policy says how long the files stay after that, such as "retain:45" for 45 days.
import { berth } from "../commands";
import { count, when } from "../format";
import { isPart } from "../gangs";
import { mayChange } from "../me";
import type { Instance } from "../model";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";
import { update } from "./settings";

interface RetentionProps {
  instance: Instance;
  onChange?: () => void;
}

const day = 24;

/** Returns when an instance is deleted automatically, by its lifetime or by the retention of ended jobs. */
export const deletionTime = ({ to_be_deleted_at, expires_at }: Instance) => to_be_deleted_at ?? expires_at;

/** Says until when an ended job is kept, with a button that keeps the job without a limit. */
export function Retention({ instance, onChange }: RetentionProps) {
  const { ended_at, expires_at, keep, to_be_deleted_at, deleted_at } = instance;
  if (!ended_at || deleted_at || to_be_deleted_at || !(expires_at || keep)) return null;
  const isSoon = !!expires_at && Date.parse(expires_at) - Date.now() < 7 * day * 3_600_000;
  return (
    <p class={isSoon ? "warn" : "soft"}>
      Files, logs, and results are kept until {expires_at ? when(expires_at) : "you delete it"}.{" "}
      {mayChange(instance) && !isPart(instance) && (
        <Action small run={() => update(instance, { keep: !keep }).then(onChange)}>
          {keep ? "Let it expire" : "Keep forever"}
        </Action>
      )}
    </p>
  );
}
const extensions: [string, number][] = [
  ["4 hours", 4],
  ["1 day", day],
  ["7 days", 7 * day],
  ["30 days", 30 * day],
];

export function Lifetime({ instance, onClose, onChange }: RetentionProps & { onClose: () => void }) {
  const end = deletionTime(instance);
  const isJob = instance.kind === "job";
  const never = isJob && !instance.keep ? "expires when the workspace's retention period ends" : "never expires";
  const set = (hours: number | undefined) => async () => {
    const from = end ? Date.parse(end) : Date.now();
    const to_be_deleted_at = hours ? new Date(from + hours * 3_600_000).toISOString() : null;
    await update(instance, { to_be_deleted_at, keep: isJob ? !hours : undefined });
    onChange?.();
    onClose();
  };
  return (
    <Dialog title={`Expiration for ${instance.name}`} onClose={onClose}>
      <div class="content">
        <p>{end ? `${instance.name} will be deleted at ${when(end)}. Extend by:` : `${instance.name} ${never}. Delete it in:`}</p>
        <div class="choices">
          {extensions.map(([text, hours]) => (
            <Action key={text} run={set(hours)}>
              {text}
            </Action>
          ))}
          {(end || (isJob && !instance.keep)) && <Action run={set(undefined)}>Keep forever</Action>}
        </div>
        <Command text={berth("keep", instance, "--for 7d")} />
      </div>
    </Dialog>
  );
}

/** The storage policy of an instance that names none. */
export const defaultStoragePolicy = "retain:45";

/** Says what happens to the files of an instance after its deletion. */
export function filesAfterDeletion({ volume, run, job_array, gang_jobs, kind, expires_at, storage_policy }: Instance): string {
  if (job_array) return "This also deletes the results of every job.";
  if (!volume && !run && !gang_jobs) return "This instance has no files.";
  const files = gang_jobs ? "Files from all ranks" : "Its files";
  const [policy, days] = (storage_policy ?? defaultStoragePolicy).split(":");
  if (policy === "delete") return `${files} are deleted too.`;
  const limit =
    kind === "job" && !storage_policy
      ? ` (or until ${expires_at ? when(expires_at) : "the job's retention period ends"}, if sooner)`
      : "";
  const end = days ? `for ${count(Number(days), "day")}${limit}` : "until you delete them";
  return `${files} are kept ${end} and can be attached to a new instance: in the New run form, choose “Reuse a volume”.`;
}
