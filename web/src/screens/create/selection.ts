// Decides which files go into a job's upload. This is the browser's version of the CLI's rules (ignoreRules in
// cmd/berth/folder). The tests of both run the cases in testdata/uploads.json.
//
// The browser knows less than the CLI: it can't ask git which files are tracked, read the user's global ignore file, or
// tell where the home directory is. When in doubt, it leaves a file out.
import type { Ignore } from "ignore";
import { ApiError } from "../../api";
import type { Entry } from "../instance/tar";

/** Environments, caches and leftovers, which are large and of no use to a job. */
const generated = /^(\.?venv|node_modules|__pycache__|lost\+found|\.ipynb_checkpoints|\.Trash-\d+|\.berth-sync)$/;

/** Personal settings, which can hold tokens. People often list them only in their global ignore file. */
const personal = /^\.(envrc|env\.(?!example$|sample$|template$).*|direnv|idea|vscode|claude|cursor|mcp\.json|npmrc|cache|config|local|docker)$/;

/** Whether to leave out a top-level item unless the user checks it. */
export const isSkippedByDefault = (name: string) => generated.test(name) || personal.test(name);

/** Names that almost always hold credentials. A test in cmd/berth/folder checks that the CLI has the same pattern. */
const credentialFile =
  /^(\.env(\.(local|dev|development|prod|production))?|\.(netrc|pypirc|pgpass|git-credentials)|id_(rsa|ecdsa|ed25519)|kaggle\.json)$/i;

/** A directory that contains one of these is taken for a home directory, whose hidden files hold the user's logins. */
const signOfHome = /^\.(ssh|aws|kube|gnupg|gitconfig|jupyter|ipython|profile|bashrc|zshrc|(bash|zsh)_\w+)$/;

/** Home directories in a container. */
const homePath = /^\/(root|home\/[^/]+)\/$/;

export const ignoreFiles = [".gitignore", ".berthignore"];

/** The ignore file that a repository doesn't share with its clones. */
const excludeFile = ".git/info/exclude";

/** Splits a path into its directory, with the trailing slash, and its name. */
function split(path: string): [directory: string, name: string] {
  const nameStart = path.lastIndexOf("/") + 1;
  return [path.slice(0, nameStart), path.slice(nameStart)];
}

/** Tests a relative path against the patterns of one directory. A directory's path must end in a slash. */
type Matcher = (path: string) => ReturnType<Ignore["test"]>;

/**
 * Returns a matcher that only looks at the path itself. The library also ignores everything in an ignored directory,
 * which is wrong if the ignore file of a subdirectory has included that directory again.
 */
function matcherOf(patterns: Ignore, newIgnore: () => Ignore): Matcher {
  const byDepth = [patterns];
  return (path) => {
    // Add patterns that include every directory above the path's depth, one for each level.
    const depth = path.slice(0, -1).split("/").length - 1;
    for (let level = byDepth.length; level <= depth; level++) {
      const everyDirectory = "/*".repeat(level);
      byDepth[level] = newIgnore().add(byDepth[level - 1]).add(`!${everyDirectory}/`);
    }
    return byDepth[depth].test(path);
  };
}

/** The patterns of one kind of ignore file, for each directory that has any. Parents come before their children. */
type Rules = [directory: string, matcher: Matcher][];

/** Matches a "!" pattern that spells out the way into a directory, such as !data/train.csv. */
const inclusion = /^!(?!\/?\*\*\/)\/?[^/]+\/[^/\s]/;

/**
 * Reads the ignore files with the given names. Within a directory, a later name overrides an earlier one. If `only` is
 * given, lines that don't match it are left out.
 */
async function readRules(entries: Entry[], names: string[], ignoresCase: boolean, only?: RegExp): Promise<Rules> {
  const { default: ignore } = await import("ignore");
  const newIgnore = () => ignore({ ignorecase: ignoresCase, allowRelativePaths: true });

  const byDirectory = new Map<string, Ignore>();
  for (const name of names) {
    for (const { path, file, link } of entries) {
      if (path !== name && !path.endsWith(`/${name}`)) continue;

      // Going on without the rules would upload the files that they protect. NUL bytes suggest UTF-16.
      const text = (await file?.text()) ?? "";
      if (link || text.includes("\0")) {
        throw new ApiError(`Can't tell which files to ignore: ${path} must be a regular UTF-8 file.`, "invalid");
      }

      const directory = path.slice(0, -name.length);
      const patterns = byDirectory.get(directory) ?? newIgnore();
      const lines = text.split(/\r?\n/).filter((line) => only?.test(line) ?? true);
      byDirectory.set(directory, patterns.add(lines));
    }
  }

  // As in Git, the rules of a subdirectory override those of its parents, so they come last.
  const sorted = [...byDirectory].sort(([a], [b]) => a.length - b.length);
  return sorted.map(([directory, patterns]) => [directory, matcherOf(patterns, newIgnore)]);
}

/** Returns what the last matching pattern says about a path. A directory's path must end in a slash. */
function match(rules: Rules, path: string): "ignored" | "included" | undefined {
  let result: ReturnType<typeof match>;
  for (const [directory, matcher] of rules) {
    if (path === directory || !path.startsWith(directory)) continue;

    const { ignored, unignored } = matcher(path.slice(directory.length));
    if (ignored) result = "ignored";
    if (unignored) result = "included";
  }
  return result;
}

/** Returns the directories that seem to be home directories. */
function findHomes(entries: Entry[]): Set<string> {
  const homes = new Set<string>();
  for (const { path } of entries) {
    let directory = "";
    for (const name of path.split("/")) {
      if (signOfHome.test(name) || homePath.test(directory)) homes.add(directory);
      directory += `${name}/`;
    }
  }
  return homes;
}

/** Everything that decides which files are left out. */
interface Filters {
  gitRules: Rules;
  berthRules: Rules;
  /** The patterns of the top .berthignore that reach into directories that git ignores. */
  inclusions: Rules;
  homes: Set<string>;
}

/** Reports whether a file or directory is left out no matter what the ignore files say. */
function isAlwaysSkipped({ homes }: Filters, path: string, isDirectory: boolean): boolean {
  const [directory, name] = split(path);
  const isBookkeeping = name.toLowerCase() === ".git" || name.startsWith(".berth-results");
  const isCredentialFile = !isDirectory && credentialFile.test(name);
  const isHiddenInHome = homes.has(directory) && name.startsWith(".");
  return isBookkeeping || isCredentialFile || isHiddenInHome;
}

/**
 * "ignored" is for a path that only git ignores. "forced" is for such a path that a .berthignore includes. Both apply
 * to everything in a directory.
 */
type Verdict = "skipped" | "ignored" | "kept" | "forced";

/** Decides about one file or directory, given the verdict on the directory that contains it. */
function judge(filters: Filters, parent: Verdict, path: string, isDirectory: boolean): Verdict {
  if (parent === "skipped" || isAlwaysSkipped(filters, path, isDirectory)) return "skipped";

  // A .berthignore overrides every .gitignore, even one in a subdirectory.
  const key = isDirectory ? `${path}/` : path;
  const berthRule = match(filters.berthRules, key);
  if (berthRule === "ignored") return "skipped";
  if (parent === "forced") return "forced";
  if (parent === "ignored") return match(filters.inclusions, key) === "included" ? "forced" : "ignored";

  const isIgnoredByGit = match(filters.gitRules, key) === "ignored";
  if (!isIgnoredByGit) return "kept";
  return berthRule === "included" ? "forced" : "ignored";
}

/** Returns the entries to upload. The ignore files must be among them. */
export async function withoutIgnored(entries: Entry[], ignoresCase = false): Promise<Entry[]> {
  const topLevel = entries.filter(({ path }) => !path.includes("/"));
  const filters: Filters = {
    gitRules: await readRules(entries, [excludeFile, ".gitignore"], ignoresCase),
    berthRules: await readRules(entries, [".berthignore"], ignoresCase),
    inclusions: await readRules(topLevel, [".berthignore"], ignoresCase, inclusion),
    homes: findHomes(entries),
  };

  // Many entries share their directories, so each directory is judged only once.
  const directoryVerdicts = new Map<string, Verdict>();

  return entries.filter(({ path, file, link }) => {
    // Judge the directories that lead to the entry from the top down, as git does.
    let parent: Verdict = "kept";
    for (const slash of path.matchAll(/\//g)) {
      const directory = path.slice(0, slash.index);
      parent = directoryVerdicts.get(directory) ?? judge(filters, parent, directory, true);
      directoryVerdicts.set(directory, parent);
    }

    const isDirectory = !file && !link;
    const verdict = judge(filters, parent, path, isDirectory);
    return verdict === "kept" || verdict === "forced";
  });
}
