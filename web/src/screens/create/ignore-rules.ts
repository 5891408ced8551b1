// Reads the ignore files that apply to a directory in an instance.
import type { ApiError } from "../../api";
import { listFiles } from "../../data";
import type { FileEntry } from "../../model";
import type { Entry } from "../instance/tar";
import { ignoreFiles, readFromInstance, withoutIgnored } from "./code";

const below = (directory: string, entry: Entry) => ({ ...entry, path: directory + entry.path });

/**
 * Returns withoutIgnored for entries of a directory in an instance, given its listing. As in the CLI, the ignore files
 * of its parents apply too, up to the root of its repository, unless they exclude the directory itself.
 */
export async function readIgnoreRules(id: string, path: string, listing: FileEntry[]) {
  const names = path.split("/").filter(Boolean);
  const pathAt = (depth: number) => `/${names.slice(0, depth).join("/")}`;
  const isRoot = (entries: FileEntry[]) => entries.some(({ name }) => name === ".git");
  const parents = isRoot(listing) ? [] : await Promise.all(names.map((_, depth) => listParent(id, pathAt(depth))));
  const readRules = async (depth: number) => {
    const files = (parents[depth] ?? listing).filter(({ name }) => ignoreFiles.includes(name));
    return (await readFromInstance(id, pathAt(depth), files)).map((entry) => below(`${pathAt(depth).replace(/\/$/, "")}/`, entry));
  };
  const root = parents.findLastIndex(isRoot);
  const outer = root < 0 ? [] : (await Promise.all(parents.slice(root).map((_, at) => readRules(root + at)))).flat();
  const own = await readRules(names.length);
  const directory = pathAt(names.length);
  const isIgnored = !(await withoutIgnored([...outer, { path: directory }])).some(({ path }) => path === directory);
  const rules = isIgnored ? own : [...outer, ...own];
  const prefix = `${directory.replace(/\/$/, "")}/`;
  return async (entries: Entry[]) => {
    const placed = entries.map((entry) => below(prefix, entry));
    const kept = new Set(await withoutIgnored([...rules, ...placed]));
    return entries.filter((_, at) => kept.has(placed[at]));
  };
}

/** A parent that the container's user can't read has no rules. Any other error must stop the upload. */
const listParent = (id: string, path: string) =>
  listFiles(id, path).then(
    ({ entries }) => entries ?? [],
    (error: ApiError) => (["denied", "not_found", "invalid"].includes(error.code) ? [] : Promise.reject(error)),
  );
