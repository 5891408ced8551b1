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

/** Names that almost always hold credentials. A test in cmd/berth/folder checks that the CLI has the same pattern. */
const credentialFile = /^(\.env(\.(local|dev|development|prod|production))?|\.(netrc|pypirc|pgpass|git-credentials)|id_(rsa|ecdsa|ed25519)|kaggle\.json)$/i;

export const ignoreFiles = [".gitignore", ".berthignore"];

/** Returns the entries that ignoreFiles don't exclude. .git and credential files are never uploaded. */
export async function withoutIgnored(entries: Entry[]): Promise<Entry[]> {
  const { default: ignore } = await import("ignore");
  const rules = new Map<string, ReturnType<typeof ignore>>(); // by directory, with a final slash
  for (const name of ignoreFiles) {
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
    const names = path.split("/");
    return !isIgnored && !names.includes(".git") && !(file && credentialFile.test(names.at(-1)!));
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

/** Throws if a symlink would be broken in the job. directory is where the entries came from. */
export function checkLinks(directory: string, entries: Entry[]) {
  const paths = new Set(entries.map(({ path }) => path));
  const links = entries.filter(({ link }) => link);
  for (const { path, link = "" } of links) {
    const names = path.split("/").slice(0, -1);
    for (const name of link.split("/")) {
      if (name === ".." && names.length && names.at(-1) !== "..") names.pop();
      else if (name && name !== ".") names.push(name);
    }
    const target = names.join("/");
    const isIncluded = !target || paths.has(target) || links.some((other) => target.startsWith(`${other.path}/`));
    // Other absolute links lead into the image or a share.
    if (link.startsWith("/") ? link.startsWith(`${directory}/`) : !isIncluded)
      throw new ApiError(`Symlink ${path} points to ${link}, which the job won't have.\nInclude the target and use a relative link, or leave the link out.`, "invalid");
  }
}

/** Uploads entries as the contents of a directory called name. */
export async function uploadCode(workspace: string | undefined, name: string, entries: Entry[]): Promise<Upload> {
  const archive = tar([{ path: name }, ...entries.map((entry) => ({ ...entry, path: `${name}/${entry.path}` }))]);
  if (archive.size > maxBytes) throw tooLarge();
  const body = await new Response(archive.stream().pipeThrough(new CompressionStream("gzip"))).blob();
  const headers = { "Content-Type": "application/octet-stream" };
  return (await bodyOf(api.POST("/berth/v1/uploads", { params: { query: { workspace } }, headers, body: "", bodySerializer: () => body }))) as Upload;
}
