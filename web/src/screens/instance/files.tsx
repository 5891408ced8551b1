// The Files tab, which works for both running and stopped instances.
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { quote, refOf, workspaceOption } from "../../commands";
import { Picture } from "../../components/picture";
import { Empty, Problem } from "../../components/placeholders";
import { type Column, Table } from "../../components/table";
import { listFiles, openFile, readStartDirectory } from "../../data";
import { bytes, when } from "../../format";
import { hasImageName } from "../../images";
import { useResource } from "../../live";
import { findWorkspace, canChange } from "../../me";
import type { FileEntry, Listing, Instance } from "../../model";
import { isMe } from "../../people";
import { href, query, setQuery } from "../../router";
import { tabAddress, type TabProps, useTabQuery } from "./tab";
import { Uploads } from "./uploads";

/** Returns the API URL for a path in an instance. With the "/content" suffix, the URL downloads a single file. */
const fileAddress = (instance: string, suffix: "" | "/content", path: string) =>
  `/berth/v1/instances/${instance}/files${suffix}?${new URLSearchParams({ path })}`;

const join = (folder: string, name: string) => `${folder === "/" ? "" : folder}/${name}`;

/** Returns the CLI command that copies the directory on screen to the user's current directory. */
export function copyCommand(instance: Instance): string {
  const source = quote(`${refOf(instance)}:${query("path") || "/"}`);
  return ["berth cp", source, ".", workspaceOption(instance.workspace)].filter(Boolean).join(" ");
}

/** The tab's contents. They stay mounted while hidden, so that uploads continue while the user is on another tab. */
export function Files({ instance, isShown }: TabProps) {
  const path = useTabQuery(isShown)("path");

  // If the URL has no path yet, go to the instance's start directory, or to "/" if that request fails.
  useEffect(() => {
    if (path || !isShown) return;

    let isCanceled = false;
    const open = (directory: string) => {
      if (!isCanceled) setQuery({ path: directory });
    };
    readStartDirectory(instance).then(open, () => open("/"));

    return () => {
      isCanceled = true;
    };
  }, [path, isShown]);

  if (!instance.run && !instance.volume) {
    return <Empty>No files yet. Start {instance.name} to create its volume.</Empty>;
  }
  if (!path) return null;

  const isWriter = canChange(instance);
  const workspace = findWorkspace(instance.workspace)?.slug ?? "";
  const jobQuery = new URLSearchParams({ kind: "job", code: instance.id, path, workspace });
  const canRunAsJob = isWriter && instance.kind !== "job" && isMe(instance.owner);
  const runAsJob = canRunAsJob && (
    <a class="button small" href={href(`create?${jobQuery}`)}>
      Run as job
    </a>
  );

  const renderUploads = (onEnd: () => void) =>
    isWriter && (
      <Uploads
        address={fileAddress(instance.id, "", path)}
        folder={path}
        isShown={isShown}
        list={() => listFiles(instance.id, path)}
        onEnd={onEnd}
      />
    );

  return (
    <Folder
      source={instance}
      path={path}
      isShown={isShown}
      linkTo={(path) => tabAddress({ tab: "files", path })}
      tools={runAsJob}
      uploads={renderUploads}
    />
  );
}

interface FolderProps {
  /** An instance or a detached volume. */
  source: { id: string; name: string };
  path: string;
  /** Returns the URL of the screen that shows another path. */
  linkTo: (path: string) => string;
  isShown?: boolean;
  /** Extra buttons for the toolbar. */
  tools?: ComponentChildren;
  /** Renders the upload area, which must call onEnd after each upload to refresh the listing. */
  uploads?: (onEnd: () => void) => ComponentChildren;
}

/** Lists a directory, with download links. */
export function Folder(props: FolderProps) {
  const { source: { id, name }, path, isShown = true, tools, uploads } = props;
  const files = useResource(() => listFiles(id, path), [id, path]);

  // Refresh when the user comes back to this tab.
  const wasShown = useRef(isShown);
  useEffect(() => {
    if (isShown && !wasShown.current) void files.refresh();
    wasShown.current = isShown;
  }, [isShown]);

  const list = files.value.value;
  const isSingleFile = list && !list.entries;
  const archiveName = `${path.split("/").at(-1) || name}.tar`;

  return (
    <>
      <div class="tools plain">
        <Breadcrumbs {...props} />
        <div class="end">
          {!isSingleFile && tools}
          <button type="button" class="small" onClick={files.refresh}>
            Refresh
          </button>
          {!isSingleFile && (
            <a class="button small" href={fileAddress(id, "", path)} download={archiveName}>
              Download directory
            </a>
          )}
        </div>
      </div>
      <Problem of={files} />
      {!isSingleFile && uploads?.(files.refresh)}
      {isSingleFile && <SingleFile instance={id} file={list} />}
      {list?.entries?.length === 0 && <Empty>This directory is empty</Empty>}
      {!!list?.entries?.length && (
        <div class="files">
          <Table
            label={`Files in ${path}`}
            rows={sortEntries(list.entries)}
            columns={columnsOf(props)}
            idOf={({ name }) => name}
          />
        </div>
      )}
      {list?.truncated && <p class="soft">Some files aren't shown. Download the directory to get them all.</p>}
    </>
  );
}

/** Reports whether an entry is a directory or a symlink to one. */
const isDirectory = ({ type, target_type }: FileEntry) => (target_type ?? type) === "directory";

/** Returns an entry's sort key. Hidden entries come last, and within each group directories come before files. */
function sortGroup(entry: FileEntry): number {
  const isHidden = entry.name.startsWith(".");
  if (isHidden) return isDirectory(entry) ? 2 : 3;
  return isDirectory(entry) ? 0 : 1;
}

const sortEntries = (entries: FileEntry[]) => entries.toSorted((a, b) => sortGroup(a) - sortGroup(b));

const columnsOf = (folder: FolderProps): Column<FileEntry>[] => [
  {
    title: "Name",
    sort: ({ name }) => name.toLowerCase(),
    cell: (entry) => <Name folder={folder} entry={entry} />,
  },
  {
    title: "Size",
    sort: ({ size_bytes }) => size_bytes ?? -1,
    cell: ({ type, size_bytes }) => (type === "file" ? bytes(size_bytes) : ""),
    align: "right",
  },
  {
    title: "Modified",
    sort: ({ modified_at }) => modified_at,
    cell: ({ modified_at }) => when(modified_at),
    align: "right",
    priority: 2,
  },
  { title: "Mode", cell: ({ mode }) => <code>{mode}</code>, align: "right", priority: 3 },
];

function Name({ folder, entry }: { folder: FolderProps; entry: FileEntry }) {
  const path = join(folder.path, entry.name);
  const target = entry.target && <span class="soft"> → {entry.target}</span>;
  if (isDirectory(entry)) {
    return (
      <>
        <a href={folder.linkTo(path)}>{entry.name}/</a>
        {target}
      </>
    );
  }

  // A name that isn't valid UTF-8 arrives with U+FFFD in it, so it can't be used in a request.
  const isFile = (entry.target_type ?? entry.type) === "file";
  const canDownload = isFile && !entry.name.includes("\ufffd");
  if (!canDownload) {
    return (
      <span>
        {entry.name}
        {target}
      </span>
    );
  }

  const download = {
    href: fileAddress(folder.source.id, "/content", path),
    download: entry.name,
    title: `Download ${entry.name}`,
  };
  const showsImage = entry.type === "file" && hasImageName(entry.name);
  const link = showsImage ? { href: folder.linkTo(path) } : download;

  return (
    <>
      <a {...link}>{entry.name}</a>
      {target}
    </>
  );
}

/** Describes one file, and shows it if it's an image. */
function SingleFile({ instance, file }: { instance: string; file: Listing }) {
  const { name, path, size_bytes: size = 0 } = file;
  const image = useMemo(() => ({ path, size, open: () => openFile(instance, path) }), [file]);

  return (
    <div class="stack">
      <p>
        {name}, {bytes(file.size_bytes)}, modified {when(file.modified_at)}{" "}
        <a class="button" href={fileAddress(instance, "/content", path)} download={name}>
          Download
        </a>
      </p>
      {hasImageName(name) && <Picture file={image} />}
    </div>
  );
}

/** Shows the path as breadcrumbs, with a link to each parent directory. */
function Breadcrumbs({ path, linkTo }: FolderProps) {
  const names = path.split("/").filter(Boolean);
  return (
    <nav class="path" aria-label="Path">
      <a href={linkTo("/")}>/</a>
      {names.map((name, at) => (
        <a
          key={at}
          href={linkTo(`/${names.slice(0, at + 1).join("/")}`)}
          aria-current={at === names.length - 1 ? "page" : undefined}
        >
          {name}
        </a>
      ))}
    </nav>
  );
}
