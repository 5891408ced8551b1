// Turns a folder on the user's computer, or a directory in an instance, into an upload for a job.
import { api, ApiError, bodyOf } from "../../api";
import { bytes } from "../../format";
import type { FileEntry, Upload } from "../../model";
import { type Entry, tar, untar } from "../instance/tar";

/** The server's upload limit. It's checked before compression here, so that the browser never loads a huge dataset. */
const maxBytes = 2 ** 30;

const tooLarge = () =>
  new ApiError(
    `Can't upload more than ${bytes(maxBytes)} of code.\nUncheck datasets and checkpoints, or ask an admin for a shared directory.`,
    "too_large",
  );

/** Marks scripts as executable. Browsers don't reveal file modes, so scripts are recognized by their "#!". */
export function withModes(entries: Entry[]) {
  const marked = entries.map(async (entry) => {
    const start = await entry.file?.slice(0, 2).text();
    return { ...entry, isExecutable: start === "#!" };
  });
  return Promise.all(marked);
}

/** Downloads the given entries of a directory in an instance. Their paths are relative to that directory. */
export async function readFromInstance(id: string, directory: string, chosen: FileEntry[]): Promise<Entry[]> {
  // limitSize returns a pass-through stream for one download. It fails once all downloads together exceed maxBytes.
  let total = 0;
  const limitSize = () =>
    new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        total += chunk.length;
        if (total > maxBytes) {
          controller.error(tooLarge());
          return;
        }
        controller.enqueue(chunk);
      },
    });

  const entries: Entry[][] = [];
  for (const { name, type, target } of chosen) {
    if (type === "link") {
      entries.push([{ path: name, link: target }]);
      continue;
    }

    const params = { path: { id }, query: { path: `${directory}/${name}` } };
    const stream = await bodyOf(api.GET("/berth/v1/instances/{id}/files", { params, parseAs: "stream" }));
    try {
      const archive = await new Response(stream.pipeThrough(limitSize())).blob();
      entries.push(await untar(archive));
    } catch {
      if (total > maxBytes) throw tooLarge();
      throw new ApiError(`Couldn't copy ${name}: the download was interrupted.\nTry again.`, "unavailable");
    }
  }

  return entries.flat();
}

/** Throws if a symlink would be broken in the job. directory is the path that the entries were copied from. */
export function checkLinks(directory: string, entries: Entry[]) {
  const paths = new Set(entries.map(({ path }) => path));
  const links = entries.filter(({ link }) => link);

  const wouldBreak = (path: string, link: string) => {
    // An absolute link into the original directory breaks. Any other absolute link is assumed to point into the
    // image or a shared directory.
    if (link.startsWith("/")) return link.startsWith(`${directory}/`);

    const target = resolveLink(path, link);
    const isTopDirectory = target === "";
    if (isTopDirectory || paths.has(target)) return false;

    // The target may also be reached through another link.
    return !links.some((other) => target.startsWith(`${other.path}/`));
  };

  for (const { path, link = "" } of links) {
    if (wouldBreak(path, link)) {
      throw new ApiError(
        `Symlink ${path} points to ${link}, which the job won't have.\nInclude the target and use a relative link, or leave the link out.`,
        "invalid",
      );
    }
  }
}

/** Resolves the relative target of the symlink at path. Returns "" if the link points to the top directory. */
function resolveLink(path: string, link: string): string {
  const names = path.split("/").slice(0, -1);
  for (const name of link.split("/")) {
    const canGoUp = names.length > 0 && names.at(-1) !== "..";
    if (name === ".." && canGoUp) {
      names.pop();
    } else if (name && name !== ".") {
      names.push(name);
    }
  }
  return names.join("/");
}

/** Uploads entries as the contents of a directory called name. */
export async function uploadCode(workspace: string | undefined, name: string, entries: Entry[]): Promise<Upload> {
  const contents = entries.map((entry) => ({ ...entry, path: `${name}/${entry.path}` }));
  const archive = tar([{ path: name }, ...contents]);
  if (archive.size > maxBytes) throw tooLarge();

  const gzipStream = archive.stream().pipeThrough(new CompressionStream("gzip"));
  const compressed = await new Response(gzipStream).blob();

  // The generated types only allow a string as the body, so the serializer supplies the real one.
  const request = api.POST("/berth/v1/uploads", {
    params: { query: { workspace } },
    headers: { "Content-Type": "application/octet-stream" },
    body: "",
    bodySerializer: () => compressed,
  });
  return (await bodyOf(request)) as Upload;
}
