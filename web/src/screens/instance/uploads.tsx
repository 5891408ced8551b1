// The upload area of the Files tab: two buttons, and a drop target for files and directories.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { type ApiError, upload } from "../../api";
import { Failure } from "../../components/placeholders";
import { toast } from "../../components/toasts";
import { bytes, count, percent } from "../../format";
import type { Listing } from "../../model";
import { fromDrop, fromInput } from "./chosen-files";
import { type Entry, tar } from "./tar";

interface UploadsProps {
  /** The API URL of the target directory. */
  address: string;
  /** The path of the target directory, for messages. */
  folder: string;
  isShown: boolean;
  /** Fetches a fresh listing of the directory, because the one on screen may be out of date. */
  list: () => Promise<Listing>;
  /** Called after each upload, whether or not it succeeded. */
  onEnd: () => void;
}

const maxListedConflicts = 5;

export function Uploads({ address, folder, isShown, list, onEnd }: UploadsProps) {
  // An upload that's waiting for the user's confirmation, and the names that it would overwrite.
  const unconfirmed = useSignal<Entry[]>([]);
  const conflicts = useSignal<string[]>([]);

  const isDraggingOver = useSignal(false);
  const { progress, error, start } = useUpload(address, folder, onEnd);

  // Never overwrite files without asking. If the listing fails, every name counts as a conflict.
  const choose = async (entries: Entry[]) => {
    if (!entries.length) return;

    const listing = await list().catch(() => undefined);
    conflicts.value = findConflicts(entries, listing);
    if (conflicts.value.length) unconfirmed.value = entries;
    else start(entries);
  };
  const replace = () => {
    start(unconfirmed.value);
    unconfirmed.value = [];
  };
  const cancel = () => {
    unconfirmed.value = [];
  };

  // Drop a pending confirmation when the user changes directories, because it was about the previous directory.
  useEffect(cancel, [address]);
  useDrop(isDraggingOver, choose, isShown);

  const renderContent = () => {
    if (progress) return <Progress {...progress} />;

    const needsConfirmation = unconfirmed.value.length > 0 && conflicts.value.length > 0;
    if (needsConfirmation) {
      const unlisted = conflicts.value.length - maxListedConflicts;
      return (
        <>
          <span role="alert">
            {folder} already contains {conflicts.value.slice(0, maxListedConflicts).join(", ")}
            {unlisted > 0 && ` and ${unlisted} more`}. Replace existing files?
          </span>
          <button type="button" class="danger" onClick={replace}>
            Replace
          </button>
          <button type="button" onClick={cancel}>
            Cancel
          </button>
        </>
      );
    }

    return (
      <>
        <FileButton text="Upload files" onChoose={choose} />
        <FileButton text="Upload directory" isFolder onChoose={choose} />
        <span class="soft hint">or drag and drop anywhere on this page</span>
      </>
    );
  };

  return (
    <div class={`drop ${isDraggingOver.value ? "over" : ""}`}>
      {renderContent()}
      <Failure error={error} />
    </div>
  );
}

interface ProgressProps {
  fraction: number;
  text: string;
  stop: () => void;
}

const Progress = ({ fraction, text, stop }: ProgressProps) => (
  <>
    <progress value={fraction} aria-label="Upload progress" />
    <span>
      Uploading {text}: {percent(fraction)}
    </span>
    <button type="button" onClick={stop}>
      Cancel
    </button>
  </>
);

/** Uploads files to a directory. Files chosen during an upload are queued behind it. */
function useUpload(address: string, folder: string, onEnd: () => void) {
  const progress = useSignal<ProgressProps | undefined>(undefined);
  const error = useSignal<ApiError | undefined>(undefined);
  const lastUpload = useRef(Promise.resolve());

  const send = async (entries: Entry[]) => {
    const archive = tar(entries);
    const controller = new AbortController();
    const text = `${describe(entries)} (${bytes(archive.size)}) to ${folder}`;
    const showProgress = (fraction: number) => {
      progress.value = { fraction, text, stop: () => controller.abort() };
    };

    const askBeforeLeaving = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", askBeforeLeaving);
    showProgress(0);

    try {
      await upload(address, archive, showProgress, controller.signal);
    } catch (cause) {
      error.value = cause as ApiError;
      // Also show a toast, because the user may have gone to another screen, where the inline error isn't visible.
      if (!controller.signal.aborted) toast(`Couldn't upload ${text}`, { detail: error.value.message });
    }

    removeEventListener("beforeunload", askBeforeLeaving);
    progress.value = undefined;
    onEnd();
  };

  const start = (entries: Entry[]) => {
    if (!progress.value) error.value = undefined;
    lastUpload.current = lastUpload.current.then(() => send(entries));
  };

  return { progress: progress.value, error: error.value, start };
}

function describe(entries: Entry[]): string {
  if (entries.length === 1) return entries[0].path;

  const files = entries.filter(({ file }) => file);
  return count(files.length, "file");
}

/**
 * Returns the top-level names in the upload that already exist in the directory. If the listing is missing or
 * truncated, any of the names might exist, so it returns them all.
 */
function findConflicts(entries: Entry[], listing: Listing | undefined): string[] {
  const names = new Set(entries.map(({ path }) => path.split("/")[0]));
  if (!listing || listing.truncated) return [...names];
  return (listing.entries ?? []).filter(({ name }) => names.has(name)).map(({ name }) => name);
}

interface FileButtonProps {
  text: string;
  isFolder?: boolean;
  onChoose: (entries: Entry[]) => void;
}

/** A button that opens the browser's file picker. */
export function FileButton({ text, isFolder, onChoose }: FileButtonProps) {
  const input = useRef<HTMLInputElement>(null);
  const change = () => {
    onChoose(fromInput(input.current!));
    input.current!.value = ""; // so that the same file can be picked again
  };

  return (
    <>
      <button type="button" onClick={() => input.current!.click()}>
        {text}
      </button>
      <input
        ref={input}
        type="file"
        hidden
        multiple
        {...(isFolder && { webkitdirectory: true })}
        onChange={change}
        aria-label={text}
      />
    </>
  );
}

/** Accepts files that are dropped anywhere on the page. isDraggingOver is true while files are dragged over it. */
function useDrop(isDraggingOver: { value: boolean }, choose: (entries: Entry[]) => void, isEnabled: boolean) {
  // The listeners call choose through a ref, so that they don't have to be registered again on every render.
  const latestChoose = useRef(choose);
  latestChoose.current = choose;

  useEffect(() => {
    if (!isEnabled) return;

    const listeners = new AbortController();
    const listen = (name: "dragover" | "dragleave" | "drop", handle: (event: DragEvent) => void) => {
      const handleIfFiles = (event: DragEvent) => {
        if (event.dataTransfer?.types.includes("Files")) handle(event);
      };
      document.addEventListener(name, handleIfFiles, { signal: listeners.signal });
    };

    listen("dragover", (event) => {
      event.preventDefault();
      isDraggingOver.value = true;
    });
    listen("dragleave", (event) => {
      // relatedTarget is null when the pointer leaves the window rather than moving to another element.
      if (!event.relatedTarget) isDraggingOver.value = false;
    });
    listen("drop", async (event) => {
      event.preventDefault();
      isDraggingOver.value = false;
      latestChoose.current(await fromDrop(event.dataTransfer!));
    });

    return () => listeners.abort();
  }, [isEnabled]);
}
