// Restores an instance from a backup, either because the user picked one or because the instance's node is down.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { refOf, workspaceOption } from "../../commands";
import { Action, Dialog } from "../../components/controls";
import { Command } from "../../components/copy";
import { HelpLink } from "../../components/help-link";
import { start } from "../../components/lifecycle";
import { toast } from "../../components/toasts";
import { readInstance, readVolume } from "../../data";
import { relative, when } from "../../format";
import { eventsOf, now, useResource } from "../../live";
import { canChange } from "../../me";
import type { Backup, Instance } from "../../model";
import { isMe } from "../../people";
import { setQuery } from "../../router";

const pollIntervalMs = 500;

/**
 * Reports whether a reachable node is running the instance, or is about to. may_be_running_on is set when the node is
 * unreachable.
 */
const isUsingVolume = ({ latest_run: run, may_be_running_on }: Instance) =>
  !!run?.node && !run.ended_at && !may_be_running_on;

/** Stops the instance, and waits until its current run no longer uses the volume. */
async function stopAndWait({ id }: Instance) {
  const before = await readInstance(id);
  if (!before || !isUsingVolume(before)) return;

  await bodyOf(api.POST("/berth/v1/instances/{id}/stop", { params: { path: { id } } }));

  for (;;) {
    const current = await readInstance(id);
    if (!current || current.run !== before.run || !isUsingVolume(current)) return;
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
}

/** Starts the instance, and returns the error if that fails. */
async function tryStart(instance: Instance): Promise<Error | undefined> {
  try {
    await start(instance);
    return undefined;
  } catch (error) {
    return error as Error;
  }
}

/** The dialog that stops the instance, restores the backup and starts the instance again. */
export function Restore({ instance, backup, onClose }: { instance: Instance; backup: Backup; onClose: () => void }) {
  const { id, name, may_be_running_on: node } = instance;
  const command = `berth volume restore ${refOf(instance)}@${backup.id} --start ${workspaceOption(instance.workspace)}`;

  const restore = async () => {
    await stopAndWait(instance);
    const restored = await bodyOf(
      api.POST("/berth/v1/instances/{id}/restore", { params: { path: { id } }, body: { backup: backup.id } }),
    );

    // A PENDING instance is already starting. If the start fails, the restore has still succeeded, so the error only
    // goes in a toast.
    const startError = restored.status === "PENDING" ? undefined : await tryStart(instance);
    if (startError) {
      toast(`${name} will use the backup, but couldn't start`, { detail: startError.message });
    } else {
      toast(`Restoring ${name} from the backup taken ${relative(backup.created_at, now.value)}`);
    }

    onClose();
    setQuery({ backup: "", path: "" });
  };

  return (
    <Dialog title={`Restore ${name}?`} onClose={onClose}>
      <div class="content">
        <p>
          {name} will start with the files it had at <b>{when(backup.created_at)}</b> (
          {relative(backup.created_at, now.value)}). Nothing is overwritten: you'll find the current files in the
          Backups tab whenever their node is up.
        </p>
        {!isMe(instance.owner) && <p>{name} belongs to {instance.owner}.</p>}
        {isUsingVolume(instance) && <p>This stops all processes in {name} first. Save any open notebooks.</p>}
        {node && (
          <p class="warn">
            {name} may still be running on unreachable node {node}. Until that node is back, two copies could run, and
            both would be billed.
          </p>
        )}
        <Command text={command.trim()} />
        <footer>
          <Action kind="danger" run={restore}>
            Restore and start
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

/**
 * Checks for an outage, which means that the instance's volume is lost or on an unreachable node. Returns undefined if
 * there is no outage. Otherwise, the result holds the latest backup, if there is one.
 */
async function readOutage({ id, volume: volumeId }: Instance): Promise<{ backup?: Backup } | undefined> {
  const volume = await readVolume(volumeId!);

  // There's nothing to offer if the volume has no node, or if a backup is already being restored to it.
  if (!volume?.node || volume.incoming?.backup) return undefined;

  // If this request fails, assume that the node is up.
  const node = await api.GET("/berth/v1/nodes/{id}", { params: { path: { id: volume.node } } }).catch(() => undefined);
  const isUnavailable = volume.reason === "volume_lost" || node?.data?.reachable === false;
  if (!isUnavailable) return undefined;

  // The request fails if there is no backup.
  const latest = await api
    .GET("/berth/v1/volumes/{id}/backups/{when}", { params: { path: { id, when: "latest" } } })
    .catch(() => undefined);
  return { backup: latest?.data as Backup | undefined };
}

/** Offers to continue from the latest backup while the instance's files are unavailable. */
export function ContinueElsewhere({ instance }: { instance: Instance }) {
  const isFinishedJob = instance.kind === "job" && instance.status === "STOPPED";
  const isRestorable = !!instance.volume && !instance.array && !instance.deleted_at && !isFinishedJob;
  const applies = canChange(instance) && isRestorable;

  const read = async () => (applies ? readOutage(instance) : undefined);
  const outage = useResource(read, [instance.volume, instance.run, applies], {
    changedBy: eventsOf("node.", "volume.", "instance.restored"),
  }).value.value;
  const isOpen = useSignal(false);
  if (!outage) return null;

  const help = <HelpLink to="users/volumes#recover-from-a-node-failure" />;
  if (!outage.backup) {
    return <p class="warn">This instance's files are unavailable, and it has no backup to continue from. {help}</p>;
  }

  return (
    <div class="buttons">
      <button type="button" onClick={() => (isOpen.value = true)}>
        Continue on another node…
      </button>
      <p class="soft">
        Uses the backup taken {relative(outage.backup.created_at, now.value)}. {help}
      </p>
      {isOpen.value && <Restore instance={instance} backup={outage.backup} onClose={() => (isOpen.value = false)} />}
    </div>
  );
}
