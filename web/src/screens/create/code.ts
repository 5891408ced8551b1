// Turns a folder on the user's computer, or a directory in an instance, into an upload for a job.
import { api, ApiError, bodyOf } from "../../api";
import { bytes } from "../../format";
import type { FileEntry, Upload } from "../../model";
import { type Entry, tar, untar } from "../instance/tar";

/** The server's limit, which the browser applies before compression so that it never loads a whole dataset. */
const maxBytes = 2 ** 30;

const tooLarge = () =>
  new ApiError(`Can't upload more than ${bytes(maxBytes)} of code.\nUncheck datasets and checkpoints, or ask an admin for a shared directory.`, "too_large");

/** Whether to leave out a top-level file or directory unless the user checks it. Hidden files often hold tokens or caches. */
export const isSkippedByDefault = (name: string) => name.startsWith(".") || ["venv", "node_modules", "__pycache__", "lost+found"].includes(name);

/** Returns the entries that .gitignore and .berthignore files don't exclude. As with the CLI, .git is never uploaded. */
export async function withoutIgnored(entries: Entry[]): Promise<Entry[]> {
  const { default: ignore } = await import("ignore");
  const rules = new Map<string, ReturnType<typeof ignore>>(); // by directory, with a final slash
  for (const name of [".gitignore", ".berthignore"]) {
    for (const { path, file } of entries) {
      if (!file || (path !== name && !path.endsWith(`/${name}`))) continue;
      const directory = path.slice(0, -name.length);
      rules.set(directory, (rules.get(directory) ?? ignore({ ignorecase: false, allowRelativePaths: true })).add(await file.text()));
    }
  }
  const outermostFirst = [...rules].sort(([a], [b]) => a.length - b.length);
  return entries.filter(({ path, file, link }) => {
    let isIgnored = false;
    for (const [directory, rule] of outermostFirst) {
      if (!path.startsWith(directory)) continue;
      const { ignored, unignored } = rule.test(path.slice(directory.length) + (file || link ? "" : "/"));
      if (ignored || unignored) isIgnored = ignored;
    }
    return !isIgnored && !path.split("/").includes(".git");
  });
}

/** Browsers don't reveal file modes, so scripts are recognized by their first line. */
export const withModes = (entries: Entry[]) =>
  Promise.all(entries.map(async (entry) => ({ ...entry, isExecutable: (await entry.file?.slice(0, 2).text()) === "#!" })));

/** Downloads the given entries of a directory in an instance. Their paths are relative to that directory. */
export async function readFromInstance(id: string, directory: string, chosen: FileEntry[]): Promise<Entry[]> {
  const entries: Entry[][] = [];
  let total = 0;
  const limit = () =>
    new TransformStream<Uint8Array, Uint8Array>({
      transform: (part, out) => ((total += part.length) > maxBytes ? out.error(tooLarge()) : out.enqueue(part)),
    });
  for (const { name, type, target } of chosen) {
    if (type === "link") {
      entries.push([{ path: name, link: target }]);
      continue;
    }
    const params = { path: { id }, query: { path: `${directory}/${name}` } };
    const stream = await bodyOf(api.GET("/berth/v1/instances/{id}/files", { params, parseAs: "stream" }));
    try {
      entries.push(await untar(await new Response(stream.pipeThrough(limit())).blob()));
    } catch {
      throw total > maxBytes ? tooLarge() : new ApiError(`Couldn't copy ${name}: the download was interrupted.\nTry again.`, "unavailable");
    }
  }
  return entries.flat();
}

/** Uploads entries as the contents of a directory called name. */
export async function uploadCode(workspace: string | undefined, name: string, entries: Entry[]): Promise<Upload> {
  const archive = tar([{ path: name }, ...entries.map((entry) => ({ ...entry, path: `${name}/${entry.path}` }))]);
  if (archive.size > maxBytes) throw tooLarge();
  const body = await new Response(archive.stream().pipeThrough(new CompressionStream("gzip"))).blob();
  const headers = { "Content-Type": "application/octet-stream" };
  return (await bodyOf(api.POST("/berth/v1/uploads", { params: { query: { workspace } }, headers, body: "", bodySerializer: () => body }))) as Upload;
}
