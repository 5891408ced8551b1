// Reads the ignore files that apply to a directory in an instance.
import type { ApiError } from "../../api";
import { listFiles } from "../../data";
import type { FileEntry } from "../../model";
import type { Entry } from "../instance/tar";
import { readFromInstance } from "./code";
import { ignoreFiles, withoutIgnored } from "./selection";

const withPrefix = (prefix: string, entry: Entry) => ({ ...entry, path: prefix + entry.path });

const withTrailingSlash = (path: string) => `${path.replace(/\/$/, "")}/`;

const absolutePath = (names: string[]) => `/${names.join("/")}`;

const isRepositoryRoot = (entries: FileEntry[]) => entries.some(({ name }) => name === ".git");

/** A directory in the instance, with its absolute path and its contents. */
type Directory = { path: string; listing: FileEntry[] };

/**
 * Returns a function that removes the ignored entries from a list. The entries' paths are relative to path, which is a
 * directory in instance id. listing is that directory's contents.
 *
 * As in the CLI, the ignore files in parent directories apply too, up to the root of the Git repository.
 */
export async function readIgnoreRules(id: string, path: string, listing: FileEntry[]) {
  const names = path.split("/").filter(Boolean);
  const directory = absolutePath(names);

  const parents = isRepositoryRoot(listing) ? [] : await listParentsInRepository(id, names);
  const filesByParent = await Promise.all(parents.map((parent) => readIgnoreFiles(id, parent)));
  const parentFiles = filesByParent.flat();
  const ownFiles = await readIgnoreFiles(id, { path: directory, listing });

  // If the parents' ignore files exclude the directory itself, skip them. Otherwise nothing would be left to upload.
  const directoryEntry = { path: directory };
  const keptByParents = await findKept(parentFiles, [directoryEntry]);
  const files = keptByParents.has(directoryEntry) ? [...parentFiles, ...ownFiles] : ownFiles;

  return async (entries: Entry[]) => {
    const absolute = entries.map((entry) => withPrefix(withTrailingSlash(directory), entry));
    const kept = await findKept(files, absolute);
    return entries.filter((_, index) => kept.has(absolute[index]));
  };
}

/** Returns a set that has each of the entries unless the given ignore files exclude it. All paths are absolute. */
async function findKept(files: Entry[], entries: Entry[]) {
  // withoutIgnored looks for the ignore files among its input, so pass them along with the entries.
  return new Set(await withoutIgnored([...files, ...entries]));
}

/**
 * Lists the parents of the directory whose path consists of names, from the root of its Git repository down. Outside a
 * repository it returns none, because their ignore files don't apply.
 */
async function listParentsInRepository(id: string, names: string[]): Promise<Directory[]> {
  const paths = names.map((_, depth) => absolutePath(names.slice(0, depth)));
  const parents = await Promise.all(paths.map(async (path) => ({ path, listing: await listIfReadable(id, path) })));

  const root = parents.findLastIndex(({ listing }) => isRepositoryRoot(listing));
  return root < 0 ? [] : parents.slice(root);
}

/** Downloads a directory's ignore files. At the root of a repository, those include .git/info/exclude. */
async function readIgnoreFiles(id: string, { path, listing }: Directory) {
  const files = await readNamed(id, path, listing, ignoreFiles);
  if (!isRepositoryRoot(listing)) return files;

  const infoDirectory = `${withTrailingSlash(path)}.git/info`;
  const exclude = await readNamed(id, infoDirectory, await listIfReadable(id, infoDirectory), ["exclude"]);
  return [...files, ...exclude];
}

/** Downloads those of a directory's entries that have one of the given names, and gives them absolute paths. */
async function readNamed(id: string, directory: string, listing: FileEntry[], names: string[]): Promise<Entry[]> {
  const files = listing.filter(({ name }) => names.includes(name));
  const entries = await readFromInstance(id, directory, files);
  return entries.map((entry) => withPrefix(withTrailingSlash(directory), entry));
}

/**
 * Lists a directory that may have rules. One that's missing, or that the container's user can't read, counts as empty.
 * Any other error must stop the upload, which could otherwise include files that the user meant to exclude.
 */
async function listIfReadable(id: string, path: string): Promise<FileEntry[]> {
  try {
    const { entries } = await listFiles(id, path);
    return entries ?? [];
  } catch (error) {
    const isUnreadable = ["denied", "not_found", "invalid"].includes((error as ApiError).code);
    if (isUnreadable) return [];
    throw error;
  }
}
