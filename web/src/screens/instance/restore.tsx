// Restoring an instance from a backup, by choice or because its node is down.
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
import { mayChange } from "../../me";
import type { Backup, Instance } from "../../model";
import { isMe } from "../../people";
import { setQuery } from "../../router";

/** Whether a reachable node is running the instance, or is about to. */
const isUsingVolume = ({ latest_run: run, may_be_running_on }: Instance) => !!run?.node && !run.ended_at && !may_be_running_on;

async function stopAndWait({ id }: Instance) {
  let instance = await readInstance(id);
  if (!instance || !isUsingVolume(instance)) return;
  const run = instance.run;
  await bodyOf(api.POST("/berth/v1/instances/{id}/stop", { params: { path: { id } } }));
  while ((instance = await readInstance(id)) && instance.run === run && isUsingVolume(instance))
    await new Promise((resolve) => setTimeout(resolve, 500));
}

export function Restore({ instance, backup, onClose }: { instance: Instance; backup: Backup; onClose: () => void }) {
  const { id, name, may_be_running_on: node } = instance;
  const restore = async () => {
    await stopAndWait(instance);
    const restored = await bodyOf(api.POST("/berth/v1/instances/{id}/restore", { params: { path: { id } }, body: { backup: backup.id } }));
    const refusal = restored.status === "PENDING" ? undefined : await start(instance).then(() => undefined, (error: Error) => error);
    if (refusal) toast(`${name} will use the backup, but couldn't start`, { detail: refusal.message });
    else toast(`Restoring ${name} from the backup taken ${relative(backup.created_at, now.value)}`);
    onClose();
    setQuery({ backup: "", path: "" });
  };
  return (
    <Dialog title={`Restore ${name}?`} onClose={onClose}>
      <div class="content">
        <p>
          {name} will start with the files it had at <b>{when(backup.created_at)}</b> ({relative(backup.created_at, now.value)}). Nothing is
          overwritten: you'll find the current files in the Backups tab whenever their node is up.
        </p>
        {!isMe(instance.owner) && <p>{name} belongs to {instance.owner}.</p>}
        {isUsingVolume(instance) && <p>This stops all processes in {name} first. Save any open notebooks.</p>}
        {node && (
          <p class="warn">
            {name} may still be running on unreachable node {node}. Until that node is back, two copies could run, and both would be billed.
          </p>
        )}
        <Command text={`berth volume restore ${refOf(instance)}@${backup.id} --start ${workspaceOption(instance.workspace)}`.trim()} />
        <footer>
          <Action kind="danger" run={restore}>
            Restore and start
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

/** Returns undefined unless the instance's volume is lost or on an unreachable node. */
async function readOutage({ id, volume: volumeId }: Instance): Promise<{ backup?: Backup } | undefined> {
  const volume = await readVolume(volumeId!);
  if (!volume?.node || volume.incoming?.backup) return undefined;
  const node = await api.GET("/berth/v1/nodes/{id}", { params: { path: { id: volume.node } } }).catch(() => undefined);
  if (volume.reason !== "volume_lost" && node?.data?.reachable !== false) return undefined;
  const latest = await api.GET("/berth/v1/volumes/{id}/backups/{when}", { params: { path: { id, when: "latest" } } }).catch(() => undefined);
  return { backup: latest?.data as Backup | undefined };
}

/** Offers to continue from the latest backup while the instance's files are out of reach. */
export function ContinueElsewhere({ instance }: { instance: Instance }) {
  const isFinishedJob = instance.kind === "job" && instance.status === "STOPPED";
  const applies = mayChange(instance) && !!instance.volume && !instance.array && !instance.deleted_at && !isFinishedJob;
  const outage = useResource(async () => (applies ? readOutage(instance) : undefined), [instance.volume, instance.run, applies], {
    changedBy: eventsOf("node.", "volume.", "instance.restored"),
  }).value.value;
  const isOpen = useSignal(false);
  if (!outage) return null;
  const help = <HelpLink to="users/volumes#recover-from-a-node-failure" />;
  if (!outage.backup) return <p class="warn">This instance's files are unavailable, and it has no backup to continue from. {help}</p>;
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
