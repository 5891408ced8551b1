// Reads the ignore files that apply to a directory in an instance.
import type { ApiError } from "../../api";
import { listFiles } from "../../data";
import type { FileEntry } from "../../model";
import type { Entry } from "../instance/tar";
import { readFromInstance } from "./code";
import { ignoreFiles, withoutIgnored } from "./selection";

const withPrefix = (prefix: string, entry: Entry) => ({ ...entry, path: prefix + entry.path });

const withTrailingSlash = (path: string) => `${path.replace(/\/$/, "")}/`;

const isRepositoryRoot = (entries: FileEntry[]) => entries.some(({ name }) => name === ".git");

/**
 * Returns a function that removes the ignored entries from a list. The entries' paths are relative to path, which is a
 * directory in instance id. listing is that directory's contents.
 *
 * As in the CLI, the ignore files in parent directories apply too, up to the root of the Git repository.
 */
export async function readIgnoreRules(id: string, path: string, listing: FileEntry[]) {
  const names = path.split("/").filter(Boolean);
  const pathAt = (depth: number) => `/${names.slice(0, depth).join("/")}`;
  const directory = pathAt(names.length);

  // parents[depth] lists the ancestor at that depth, starting with "/".
  let parents: FileEntry[][] = [];
  if (!isRepositoryRoot(listing)) {
    parents = await Promise.all(names.map((_, depth) => listIfReadable(id, pathAt(depth))));
  }

  // Downloads the ignore files at one depth, and gives them absolute paths. One level below the last parent is the
  // directory itself, whose contents are in listing.
  const readRules = async (depth: number) => {
    const entries = parents[depth] ?? listing;
    const rules = await readNamed(id, pathAt(depth), entries, ignoreFiles);
    if (!isRepositoryRoot(entries)) return rules;

    const infoDirectory = `${withTrailingSlash(pathAt(depth))}.git/info`;
    const exclude = await readNamed(id, infoDirectory, await listIfReadable(id, infoDirectory), ["exclude"]);
    return [...rules, ...exclude];
  };

  // Outside a repository, the parents' ignore files don't apply.
  const rootDepth = parents.findLastIndex(isRepositoryRoot);
  const hasRepositoryAbove = rootDepth >= 0;
  let parentRules: Entry[] = [];
  if (hasRepositoryAbove) {
    const reads = parents.slice(rootDepth).map((_, index) => readRules(rootDepth + index));
    parentRules = (await Promise.all(reads)).flat();
  }
  const ownRules = await readRules(names.length);

  // If the parents' rules exclude the directory itself, skip those rules. Otherwise nothing would be left to upload.
  const keptByParents = await withoutIgnored([...parentRules, { path: directory }]);
  const isDirectoryIgnored = !keptByParents.some(({ path }) => path === directory);
  const rules = isDirectoryIgnored ? ownRules : [...parentRules, ...ownRules];

  return async (entries: Entry[]) => {
    // withoutIgnored finds the ignore files among its input, so pass them along with the entries.
    const absolute = entries.map((entry) => withPrefix(withTrailingSlash(directory), entry));
    const kept = new Set(await withoutIgnored([...rules, ...absolute]));
    return entries.filter((_, index) => kept.has(absolute[index]));
  };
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
