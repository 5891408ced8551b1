// Finds the images among a job's results, with a bounded amount of work however large the results are.
import { api, ApiError, bodyOf } from "../../api";
import { listFiles, openFile } from "../../data";
import { hasImageName, type ImageFile, readAtMost } from "../../images";
import { canRead } from "../../me";
import type { Instance } from "../../model";
import { readEntries } from "../instance/tar";
import { isLive } from "./data";

export interface FoundImages {
  /** Their paths are relative to the results directory. */
  images: ImageFile[];
  /** Whether the search stopped at a limit, so that there may be more images. */
  isPartial: boolean;
}

const resultsPath = "/.berth/results";

const maxImages = 200;
const maxDirectories = 30;
const maxArchiveBytes = 16 * 2 ** 20;

export async function findImages(job: Instance): Promise<FoundImages> {
  // Listing directories is best, because it skips the checkpoints. But it needs the node, and access to all the job's
  // files. The archive also works from a backup, and for those that the results are shared with.
  if (canRead(job)) {
    try {
      const found = await searchDirectories(job.id);

      // What a job writes next to its code reaches the results directory only when the job ends.
      if (found.images.length || !isLive(job)) return found;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
    }
  }
  return searchArchive(job.id);
}

/** Searches breadth-first and newest first, so that thousands of samples don't hide a plot at the top. */
async function searchDirectories(id: string): Promise<FoundImages> {
  const images: ImageFile[] = [];
  const queue = [""]; // relative paths, each with a trailing slash
  let isPartial = false;

  for (let listed = 0; queue.length && listed < maxDirectories && images.length <= maxImages; listed++) {
    const directory = queue.shift();
    const { entries = [], truncated } = await listFiles(id, `${resultsPath}/${directory}`);
    if (truncated) isPartial = true;

    const newestFirst = entries.toSorted((a, b) => Date.parse(b.modified_at) - Date.parse(a.modified_at));
    for (const { name, type, size_bytes: size = 0 } of newestFirst) {
      // A name that isn't valid UTF-8 arrives with U+FFFD in it, so it can't be used in a request.
      if (name.includes("\ufffd")) continue;

      const path = directory + name;
      if (type === "directory") queue.push(`${path}/`);
      if (type === "file" && hasImageName(name)) {
        images.push({ path, size, open: () => openFile(id, `${resultsPath}/${path}`) });
      }
    }
  }

  const stoppedEarly = queue.length > 0 || images.length > maxImages;
  return { images: images.slice(0, maxImages), isPartial: isPartial || stoppedEarly };
}

/** Searches the beginning of the archive that "Download results" returns. */
async function searchArchive(id: string): Promise<FoundImages> {
  const request = api.GET("/berth/v1/instances/{id}/results", { params: { path: { id } }, parseAs: "stream" });
  const archive = await readAtMost(await bodyOf(request), maxArchiveBytes);

  const images: ImageFile[] = [];
  try {
    for await (const { path, file } of readEntries(archive)) {
      if (!file || !hasImageName(path)) continue;
      if (images.length === maxImages) return { images, isPartial: true };

      const relativePath = path.slice(path.indexOf("/") + 1);
      images.push({ path: relativePath, size: file.size, open: async () => file.stream() });
    }
  } catch {
    return { images, isPartial: true }; // the archive was cut off at the limit
  }
  return { images, isPartial: false };
}
