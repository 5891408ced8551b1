// The files of an instance, which may be stopped.
import { useEffect } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { quote, refOf, workspaceOption } from "../../commands";
import { Empty, Problem } from "../../components/placeholders";
import { type Column, Table } from "../../components/table";
import { readStartDirectory } from "../../data";
import { bytes, when } from "../../format";
import { useResource } from "../../live";
import { mayChange } from "../../me";
import type { FileEntry, Listing, Instance } from "../../model";
import { query, setQuery } from "../../router";
import { tabAddress, type TabProps, useTabQuery } from "./tab";
import { Uploads } from "./uploads";

/** Returns the address of a request about a path in an instance. */
const fileAddress = (instance: string, what: "" | "/content", path: string) =>
  `/berth/v1/instances/${instance}/files${what}?${new URLSearchParams({ path })}`;

const folderAddress = (path: string) => tabAddress({ tab: "files", path });

const join = (folder: string, name: string) => `${folder === "/" ? "" : folder}/${name}`;

/** Returns the command that copies the shown folder to the current directory. */
export const copyCommand = (instance: Instance) =>
  ["berth cp", quote(`${refOf(instance)}:${query("path") || "/"}`), ".", workspaceOption(instance.workspace)].filter(Boolean).join(" ");

/** The tab first shows the start directory. Uploads continue while the user looks at another tab. */
export function Files({ instance, isShown }: TabProps) {
  const path = useTabQuery(isShown)("path");
  useEffect(() => {
    if (path || !isShown) return;
    let isLeft = false;
    const open = (folder: string) => !isLeft && setQuery({ path: folder });
    readStartDirectory(instance).then(open, () => open("/"));
    return () => void (isLeft = true);
  }, [path, isShown]);
  if (!instance.run && !instance.volume) return <Empty>No files yet. Start {instance.name} to create its volume.</Empty>;
  return path ? <Folder instance={instance} path={path} isShown={isShown} /> : null;
}

function Folder({ instance, path, isShown }: TabProps & { path: string }) {
  const files = useResource(
    async () =>
      (await bodyOf(api.GET("/berth/v1/instances/{id}/files/list", { params: { path: { id: instance.id }, query: { path } } }))) as Listing,
    [instance.id, path],
  );
  const list = files.value.value;
  return (
    <>
      <div class="tools plain">
        <Path path={path} />
        <div class="end">
          <button type="button" class="small" onClick={files.refresh}>
            Refresh
          </button>
          <a class="button small" href={fileAddress(instance.id, "", path)} download={`${path.split("/").at(-1) || instance.name}.tar`}>
            Download directory
          </a>
        </div>
      </div>
      <Problem of={files} />
      {mayChange(instance) && !(list && !list.entries) && (
        <Uploads
          address={fileAddress(instance.id, "", path)}
          folder={path}
          isShown={isShown}
          existing={list?.entries ?? []}
          onEnd={files.refresh}
        />
      )}
      {list && !list.entries && <File instance={instance.id} file={list} />}
      {list?.entries?.length === 0 && <Empty>This directory is empty</Empty>}
      {!!list?.entries?.length && (
        <div class="files">
          <Table label={`Files in ${path}`} rows={inOrder(list.entries)} columns={columnsOf(instance.id, path)} idOf={({ name }) => name} />
        </div>
      )}
      {list?.truncated && <p class="soft">Some files aren't shown. Download the directory to get them all.</p>}
    </>
  );
}

const isFolder = ({ type, target_type }: FileEntry) => (target_type ?? type) === "directory";

const inOrder = (entries: FileEntry[]) => [...entries.filter(isFolder), ...entries.filter((entry) => !isFolder(entry))];

const columnsOf = (instance: string, folder: string): Column<FileEntry>[] => [
  {
    title: "Name",
    sort: ({ name }) => name.toLowerCase(),
    cell: (entry) => <Name instance={instance} path={join(folder, entry.name)} entry={entry} />,
  },
  {
    title: "Size",
    sort: ({ size_bytes }) => size_bytes ?? -1,
    cell: ({ type, size_bytes }) => (type === "file" ? bytes(size_bytes) : ""),
    align: "right",
  },
  { title: "Modified", sort: ({ modified_at }) => modified_at, cell: ({ modified_at }) => when(modified_at), align: "right", priority: 2 },
  { title: "Mode", cell: ({ mode }) => <code>{mode}</code>, align: "right", priority: 3 },
];

function Name({ instance, path, entry }: { instance: string; path: string; entry: FileEntry }) {
  const target = entry.target && <span class="soft"> → {entry.target}</span>;
  if (isFolder(entry)) {
    return (
      <>
        <a href={folderAddress(path)}>{entry.name}/</a>
        {target}
      </>
    );
  }
  // A name that isn't UTF-8 contains U+FFFD, and can't be part of a request.
  if ((entry.target_type ?? entry.type) !== "file" || entry.name.includes("\ufffd"))
    return (
      <span>
        {entry.name}
        {target}
      </span>
    );
  return (
    <>
      <a href={fileAddress(instance, "/content", path)} download={entry.name} title={`Download ${entry.name}`}>
        {entry.name}
      </a>
      {target}
    </>
  );
}

const File = ({ instance, file }: { instance: string; file: Listing }) => (
  <p>
    {file.name}, {bytes(file.size_bytes)}, modified {when(file.modified_at)}{" "}
    <a class="button" href={fileAddress(instance, "/content", file.path)} download={file.name}>
      Download
    </a>
  </p>
);

/** The path with a link for each folder above. */
function Path({ path }: { path: string }) {
  const names = path.split("/").filter(Boolean);
  return (
    <nav class="path" aria-label="Path">
      <a href={folderAddress("/")}>/</a>
      {names.map((name, at) => (
        <a
          key={at}
          href={folderAddress(`/${names.slice(0, at + 1).join("/")}`)}
          aria-current={at === names.length - 1 ? "page" : undefined}
        >
          {name}
        </a>
      ))}
    </nav>
  );
}
