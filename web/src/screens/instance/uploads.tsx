// The place for uploads: two buttons, and a target for dropped files and folders.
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
  /** The address of the folder in the API. */
  address: string;
  folder: string;
  isShown: boolean;
  /** Lists the folder as it is now. What the tab shows may be out of date. */
  list: () => Promise<Listing>;
  onEnd: () => void;
}

export function Uploads({ address, folder, isShown, list, onEnd }: UploadsProps) {
  const waiting = useSignal<Entry[]>([]); // files that would replace others
  const isOver = useSignal(false);
  const { progress, error, start } = useUpload(address, folder, onEnd);
  const conflicts = useSignal<string[]>([]);
  const choose = async (entries: Entry[]) => {
    if (!entries.length) return;
    conflicts.value = replaced(entries, await list().catch(() => undefined));
    if (conflicts.value.length) waiting.value = entries;
    else start(entries);
  };
  useEffect(() => void (waiting.value = []), [address]); // the question was about another folder
  useDrop(isOver, choose, isShown);
  const replace = () => {
    start(waiting.value);
    waiting.value = [];
  };
  const names = waiting.value.length ? conflicts.value : [];
  return (
    <div class={`drop ${isOver.value ? "over" : ""}`}>
      {progress ? (
        <Progress {...progress} />
      ) : names.length ? (
        <>
          <span role="alert">
            {folder} already contains {names.slice(0, 5).join(", ")}
            {names.length > 5 && ` and ${names.length - 5} more`}. Replace existing files?
          </span>
          <button type="button" class="danger" onClick={replace}>
            Replace
          </button>
          <button type="button" onClick={() => (waiting.value = [])}>
            Cancel
          </button>
        </>
      ) : (
        <>
          <FileButton text="Upload files" onChoose={choose} />
          <FileButton text="Upload directory" isFolder onChoose={choose} />
          <span class="soft hint">or drag and drop anywhere on this page</span>
        </>
      )}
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

/** Sends files to a folder. Files that are chosen during an upload are sent afterwards. */
function useUpload(address: string, folder: string, onEnd: () => void) {
  const progress = useSignal<ProgressProps | undefined>(undefined);
  const error = useSignal<ApiError | undefined>(undefined);
  const last = useRef(Promise.resolve()); // the end of the last upload
  const send = async (entries: Entry[]) => {
    const archive = tar(entries);
    const control = new AbortController();
    const text = `${describe(entries)} (${bytes(archive.size)}) to ${folder}`;
    const show = (fraction: number) => (progress.value = { fraction, text, stop: () => control.abort() });
    const askBeforeLeaving = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", askBeforeLeaving);
    show(0);
    try {
      await upload(address, archive, show, control.signal);
    } catch (cause) {
      error.value = cause as ApiError;
      // The upload continues when the user goes to another screen, where the inline error isn't visible.
      if (!control.signal.aborted) toast(`Couldn't upload ${text}`, { detail: error.value.message });
    }
    removeEventListener("beforeunload", askBeforeLeaving);
    progress.value = undefined;
    onEnd();
  };
  const start = (entries: Entry[]) => {
    if (!progress.value) error.value = undefined;
    last.current = last.current.then(() => send(entries));
  };
  return { progress: progress.value, error: error.value, start };
}

const describe = (entries: Entry[]) => (entries.length === 1 ? entries[0].path : count(entries.filter(({ file }) => file).length, "file"));

/** Returns the names in the folder that the upload would change. Without a complete listing, that may be all of them. */
function replaced(entries: Entry[], listing: Listing | undefined): string[] {
  const names = new Set(entries.map(({ path }) => path.split("/")[0]));
  if (!listing || listing.truncated) return [...names];
  return (listing.entries ?? []).filter(({ name }) => names.has(name)).map(({ name }) => name);
}

/** A button that opens the browser's window for the choice of files. */
export function FileButton({ text, isFolder, onChoose }: { text: string; isFolder?: boolean; onChoose: (entries: Entry[]) => void }) {
  const input = useRef<HTMLInputElement>(null);
  const change = () => {
    onChoose(fromInput(input.current!));
    input.current!.value = ""; // the same file can be chosen again
  };
  return (
    <>
      <button type="button" onClick={() => input.current!.click()}>
        {text}
      </button>
      <input ref={input} type="file" hidden multiple {...(isFolder && { webkitdirectory: true })} onChange={change} aria-label={text} />
    </>
  );
}

/** Takes files that are dropped anywhere on the page. */
function useDrop(isOver: { value: boolean }, choose: (entries: Entry[]) => void, isEnabled: boolean) {
  const latest = useRef(choose);
  latest.current = choose;
  useEffect(() => {
    if (!isEnabled) return;
    const listeners = new AbortController();
    const listen = (name: "dragover" | "dragleave" | "drop", run: (event: DragEvent) => void) =>
      document.addEventListener(name, (event) => event.dataTransfer?.types.includes("Files") && run(event), { signal: listeners.signal });
    listen("dragover", (event) => {
      event.preventDefault();
      isOver.value = true;
    });
    listen("dragleave", (event) => {
      if (!event.relatedTarget) isOver.value = false;
    });
    listen("drop", async (event) => {
      event.preventDefault();
      isOver.value = false;
      latest.current(await fromDrop(event.dataTransfer!));
    });
    return () => listeners.abort();
  }, [isEnabled]);
}
