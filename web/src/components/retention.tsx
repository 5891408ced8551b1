// Controls for when an instance (a notebook, service or job) is deleted automatically.
//
// That happens either at a time that the user set (the lifetime, in to_be_deleted_at), or a while after a job
// finishes (retention, in expires_at). By default, a job that made files has no expires_at. The storage policy says how
// long the files are kept after the deletion, such as "retain:45" for 45 days.
import { berth } from "../commands";
import { count, when } from "../format";
import { isPart } from "../gangs";
import { canChange } from "../me";
import type { Instance } from "../model";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";
import { update } from "./settings";

interface RetentionProps {
  instance: Instance;
  onChange?: () => void;
}

const hourMs = 3_600_000;
const hoursPerDay = 24;

/** An expiration that is closer than this is shown as a warning. */
const warningMs = 7 * hoursPerDay * hourMs;

/** Returns when an instance will be deleted automatically, because of either its lifetime or job retention. */
export const deletionTime = ({ to_be_deleted_at, expires_at }: Instance) => to_be_deleted_at ?? expires_at;

/** Says how long a finished job is kept, with a button to keep it forever or undo that. */
export function Retention({ instance, onChange }: RetentionProps) {
  const { ended_at, expires_at, keep, to_be_deleted_at, deleted_at } = instance;
  if (!ended_at || deleted_at) return null;
  if (to_be_deleted_at) return null; // the lifetime that the user set applies instead

  const hasChoice = !!expires_at || keep; // otherwise the job never expires anyway
  const expiresSoon = !!expires_at && Date.parse(expires_at) - Date.now() < warningMs;
  return (
    <p class={expiresSoon ? "warn" : "soft"}>
      Files, logs, and results are kept until {expires_at ? when(expires_at) : "you delete it"}.{" "}
      {hasChoice && canChange(instance) && !isPart(instance) && (
        <Action small run={() => update(instance, { keep: !keep }).then(onChange)}>
          {keep ? "Use the default retention" : "Keep forever"}
        </Action>
      )}
    </p>
  );
}

const extensions: [text: string, hours: number][] = [
  ["4 hours", 4],
  ["1 day", hoursPerDay],
  ["7 days", 7 * hoursPerDay],
  ["30 days", 30 * hoursPerDay],
];

/** A dialog that sets, extends or removes the time at which an instance is deleted. */
export function Lifetime({ instance, onClose, onChange }: RetentionProps & { onClose: () => void }) {
  const deletesAt = deletionTime(instance);
  const isJob = instance.kind === "job";
  const subjectToRetention = isJob && !instance.keep && !instance.ended_at; // a finished job has deletesAt if it expires

  // Postpones the deletion by some hours, or cancels it if hours is undefined. For a job, canceling also sets keep,
  // which exempts it from retention, and postponing clears keep.
  const extend = async (hours: number | undefined) => {
    const from = deletesAt ? Date.parse(deletesAt) : Date.now();
    const to_be_deleted_at = hours ? new Date(from + hours * hourMs).toISOString() : null;
    await update(instance, { to_be_deleted_at, keep: isJob ? !hours : undefined });

    onChange?.();
    onClose();
  };

  const defaultExpiry = subjectToRetention ? "has no deletion date" : "never expires";
  const prompt = deletesAt
    ? `${instance.name} will be deleted at ${when(deletesAt)}. Extend by:`
    : `${instance.name} ${defaultExpiry}. Delete it in:`;

  return (
    <Dialog title={`Expiration for ${instance.name}`} onClose={onClose}>
      <div class="content">
        <p>{prompt}</p>
        <div class="choices">
          {extensions.map(([text, hours]) => (
            <Action key={text} run={() => extend(hours)}>
              {text}
            </Action>
          ))}
          {(deletesAt || subjectToRetention) && <Action run={() => extend(undefined)}>Keep forever</Action>}
        </div>
        <Command text={berth("keep", instance, "--for 7d")} />
      </div>
    </Dialog>
  );
}

/** The storage policy for instances that don't specify one. */
export const defaultStoragePolicy = "retain:45";

/** Explains what happens to an instance's files when it's deleted. */
export function filesAfterDeletion(instance: Instance): string {
  const { volume, run, job_array, gang_jobs, kind, expires_at, storage_policy } = instance;
  if (job_array) return "This also deletes the results of every job.";
  if (instance.array) return "This deletes the task's files, logs and results. The other tasks keep theirs.";
  if (!volume && !run && !gang_jobs) return "This instance has no files.";

  // gang_jobs is set for a group of jobs that run together. Each of those jobs is a rank.
  const files = gang_jobs ? "Files from all ranks" : "Its files";
  const [policy, days] = (storage_policy ?? defaultStoragePolicy).split(":");
  if (policy === "delete") return `${files} are deleted too.`;

  // Unless a job has its own storage policy, its files are deleted when its retention period ends, at the latest.
  let limit = "";
  if (expires_at && !storage_policy) {
    limit = ` (or until ${when(expires_at)}, if sooner)`;
  } else if (kind === "job" && !storage_policy) {
    limit = " (or for the workspace's retention period, if shorter)";
  }

  const end = days ? `for ${count(Number(days), "day")}${limit}` : "until you delete them";
  return `${files} are kept ${end} and can be attached to a new instance: in the New run form, choose “Reuse a volume”.`;
}
