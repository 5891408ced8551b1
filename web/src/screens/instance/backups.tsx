// The Backups tab: list an instance's backups, browse their files, and restore one.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, ApiError, bodyOf, listAll } from "../../api";
import { Action } from "../../components/controls";
import { HelpLink } from "../../components/help-link";
import { Empty, Problem, Skeleton } from "../../components/placeholders";
import { Time } from "../../components/time";
import { readVolume } from "../../data";
import { percent, size, when } from "../../format";
import { eventsOf, useResource } from "../../live";
import { canChange } from "../../me";
import type { Backup, Instance, Volume } from "../../model";
import { query } from "../../router";
import { Folder } from "./files";
import { Restore } from "./restore";
import { tabAddress, type TabProps } from "./tab";

const listBackups = (id: string) =>
  listAll<Backup>((page) => api.GET("/berth/v1/volumes/{id}/backups", { params: { path: { id }, query: page } }));

const listDetachedVolumes = ({ id, workspace }: Instance) =>
  listAll<Volume>((page) =>
    api.GET("/berth/v1/volumes", { params: { query: { workspace, instance: id, detached: true, ...page } } }),
  );

export function Backups({ instance }: TabProps) {
  const { id } = instance;
  const refreshOptions = { changedBy: eventsOf("volume.", "backup.", "instance.restored"), polls: true };
  const backups = useResource(() => listBackups(id), [id], refreshOptions);
  const volumes = useResource(() => listDetachedVolumes(instance), [id], refreshOptions);

  const backupList = backups.value.value?.toReversed();
  const isBackingUp = !!backupList?.some(({ phase }) => phase === "open"); // a backup is "open" until it's complete
  usePolling(backups.refresh, isBackingUp);

  // A restore detaches the instance's old volume, which keeps the files from before the restore. Leave out volumes
  // that are being deleted, and the temporary ones that the server creates for browsing a backup.
  const oldVolumes = volumes.value.value?.filter(({ purging, shows_backup }) => !purging && !shows_backup) ?? [];

  // If the URL names a backup or an old volume, show its files instead of the list.
  const browsedBackup = backupList?.find((backup) => backup.id === query("backup"));
  const browsedVolume = oldVolumes.find((volume) => volume.id === query("volume"));
  if (browsedBackup) return <BackupFiles key={browsedBackup.id} instance={instance} backup={browsedBackup} />;
  if (browsedVolume) return <EarlierFiles volume={browsedVolume} />;

  const backUp = async () => {
    await bodyOf(api.POST("/berth/v1/volumes/{id}/backups", { params: { path: { id } } }));
    return backups.refresh();
  };

  return (
    <div class="backups">
      <div class="tools plain">
        <p class="soft">
          Browse a backup to download a file, or restore it to get all files back.{" "}
          <HelpLink to="users/volumes#back-up-and-restore" />
        </p>
        {canChange(instance) && instance.volume && (
          <div class="end">
            <Action small disabled={isBackingUp} run={backUp}>
              Back up now
            </Action>
          </div>
        )}
      </div>
      <Problem of={backups.error.value ? backups : volumes} />
      {!backupList && !backups.error.value && <Skeleton width="60%" />}
      {backupList?.length === 0 && <Empty>No backups yet</Empty>}
      <ul class="entries" aria-label="Backups">
        {backupList?.map((backup) => <BackupEntry key={backup.id} instance={instance} backup={backup} />)}
        {oldVolumes.map((volume) => <VolumeEntry key={volume.id} volume={volume} />)}
      </ul>
    </div>
  );
}

/** Calls refresh every second while isActive is true, because the server sends no events for progress. */
function usePolling(refresh: () => unknown, isActive: boolean) {
  useEffect(() => {
    const timer = isActive ? setInterval(refresh, 1000) : undefined;
    return () => clearInterval(timer);
  }, [refresh, isActive]);
}

/** Returns why a backup can't be read right now, or undefined if it can. */
function obstacleOf({ phase, problem, is_unreachable }: Backup): string | undefined {
  if (phase === "open") return "In progress";
  if (problem) return `Damaged: ${problem}`;
  return is_unreachable ? "Its backup node is unreachable" : undefined;
}

function BackupEntry({ instance, backup }: { instance: Instance; backup: Backup }) {
  const obstacle = obstacleOf(backup);
  return (
    <li>
      <span class="two-lines">
        <b>{when(backup.created_at)}</b>
        <small>
          <Time at={backup.created_at} />, {obstacle ?? size(backup.data_mib)}
          {backup.is_of_detached && ", from before a restore"}
        </small>
      </span>
      {!obstacle && canChange(instance) && (
        <span class="buttons">
          <a class="button small" href={tabAddress({ tab: "backups", backup: backup.id })}>
            Browse
          </a>
          <RestoreButton instance={instance} backup={backup} />
        </span>
      )}
    </li>
  );
}

function describeRetention({ purge_at, awaits_node }: Volume): string {
  if (purge_at) return `Kept until ${when(purge_at)}`;
  if (awaits_node) return "Available once their node is back";
  return "Kept until you delete them";
}

const VolumeEntry = ({ volume }: { volume: Volume }) => (
  <li>
    <span class="two-lines">
      <b>Files from before a restore</b>
      <small>{describeRetention(volume)}</small>
    </span>
    <a class="button small" href={tabAddress({ tab: "backups", volume: volume.id })}>
      Browse old files
    </a>
  </li>
);

function RestoreButton({ instance, backup }: { instance: Instance; backup: Backup }) {
  const isOpen = useSignal(false);
  if (instance.array) return null; // array tasks can't start from a backup

  return (
    <>
      <button type="button" class="small" onClick={() => (isOpen.value = true)}>
        Restore…
      </button>
      {isOpen.value && <Restore instance={instance} backup={backup} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

const BackLink = () => (
  <a class="link" href={tabAddress({ tab: "backups" })}>
    ← All backups
  </a>
);

/** Browses a backup's files. The server first restores the backup to a temporary, read-only volume. */
function BackupFiles({ instance, backup }: { instance: Instance; backup: Backup }) {
  const volumeId = useSignal("");
  const read = async () => {
    if (!volumeId.value) {
      const created = await bodyOf(api.POST("/berth/v1/backups/{id}/show", { params: { path: { id: backup.id } } }));
      volumeId.value = created.id!;
    }

    const found = await readVolume(volumeId.value);
    if (found) return found;

    // The temporary volume is gone, so a retry must ask for a new one.
    volumeId.value = "";
    throw new ApiError("Couldn't open this backup. The History tab may say why.", "conflict");
  };

  const resource = useResource(read, [backup.id]);
  const volume = resource.value.value;

  // The volume's incoming field is set while the backup is still being restored to it.
  const { data_mib = 0, received_mib = 0 } = volume?.incoming ?? {};
  const progress = received_mib / (data_mib || 1);
  usePolling(resource.refresh, !!volume?.incoming && !resource.error.value);

  return (
    <div class="backups">
      <div class="tools plain">
        <BackLink />
        <b>Backup from {when(backup.created_at)}</b>
        <div class="end">
          <RestoreButton instance={instance} backup={backup} />
        </div>
      </div>
      <Problem of={resource} />
      {volume && !volume.incoming ? (
        <VolumeFolder volume={volume} />
      ) : (
        !resource.error.value && <p role="status">Opening the backup ({percent(progress)})</p>
      )}
    </div>
  );
}

/** Browses a volume that holds the instance's files from before a restore. */
function EarlierFiles({ volume: { id } }: { volume: Volume }) {
  // Fetch the volume again, because list responses omit start_dir.
  const resource = useResource(() => readVolume(id), [id]);

  return (
    <div class="backups">
      <div class="tools plain">
        <BackLink />
        <b>Files from before a restore</b>
      </div>
      <Problem of={resource} />
      {resource.value.value && <VolumeFolder volume={resource.value.value} />}
    </div>
  );
}

function VolumeFolder({ volume }: { volume: Volume }) {
  const linkTo = (path: string) => {
    const backup = query("backup");
    if (backup) return tabAddress({ tab: "backups", backup, path });
    return tabAddress({ tab: "backups", volume: volume.id, path });
  };

  return (
    <Folder
      source={{ id: volume.id, name: volume.instance_name }}
      path={query("path") || volume.start_dir || "/"}
      linkTo={linkTo}
    />
  );
}
