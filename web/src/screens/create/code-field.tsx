// The create form's "Code" field. A job's code is either already in its image, or is uploaded from a source: a folder
// on the user's computer, or a directory in one of the user's instances (such as a notebook).
//
// The field lists the source's top-level files and directories, called items, with a checkbox each. useCode holds the
// selection and uploads it when the form is submitted, and CodeField renders it.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { ApiError } from "../../api";
import { HelpLink } from "../../components/help-link";
import { Problem, Skeleton } from "../../components/placeholders";
import { listFiles, readInstance, readInstances, readRun } from "../../data";
import { bytes, count } from "../../format";
import { useResource } from "../../live";
import type { CreateInstanceRequest } from "../../model";
import type { Resource } from "../../resource";
import type { Entry } from "../instance/tar";
import { FileButton } from "../instance/uploads";
import { checkLinks, readFromInstance, uploadCode, withModes } from "./code";
import { directoryName, type Draft, fromComputer } from "./draft";
import { readIgnoreRules } from "./ignore-rules";
import { Choice, type FormProps, Text } from "./input";
import { isSkippedByDefault, withoutIgnored } from "./selection";
import { settingsFile, SettingsFileNotice } from "./settings-file";

/** A file or directory at the top of the code's directory. */
interface Item {
  name: string;
  isDirectory: boolean;
}

/** The code that the user picked, whatever its source. */
interface Source {
  items: Item[];
  /** Whether the directory has a berth.yaml, even one that isn't uploaded. */
  hasSettingsFile: boolean;
  /** Shown below the list, to tell the user what was left out. */
  note?: string;
  /** Reads the items with these names, including the contents of directories. */
  read: (names: string[]) => Promise<Entry[]>;
}

/** The state of the field, as returned by useCode. */
export interface Code {
  /** The source has no value until the user has chosen a folder or directory. */
  source: Resource<Source | undefined>;
  chooseFolder: (entries: Entry[]) => void;
  isChecked: (name: string) => boolean;
  toggle: (name: string) => void;
  /** Uploads the checked files, and returns the request fields that use them. */
  upload: () => Promise<Partial<CreateInstanceRequest>>;
}

const skippedFiles =
  ".git, credential files such as .env, a home directory's hidden files, and whatever .gitignore or .berthignore excludes";

/** Returns the first component of an entry's path. */
const topName = ({ path }: Entry) => path.split("/")[0];

/** Returns the source for a folder that the user picked on their computer. */
async function readFolder(picked: Entry[]): Promise<Source> {
  // The browser's paths start with the folder's own name, so strip that.
  const relative = picked.map((entry) => ({ ...entry, path: entry.path.slice(topName(entry).length + 1) }));
  const ignoresCase = /Mac|Win/.test(navigator.platform); // as their filesystems usually do
  const kept = await withoutIgnored(relative, ignoresCase);

  const items = new Map<string, Item>();
  for (const entry of kept) {
    const name = topName(entry);
    items.set(name, { name, isDirectory: entry.path.includes("/") });
  }

  const size = kept.reduce((sum, { file }) => sum + file!.size, 0);
  const note =
    `Found ${count(kept.length, "file")} (${bytes(size)}). Skipped: symlinks, empty directories, ${skippedFiles}. ` +
    "Ignore files outside this folder don't apply. If you change or add files, choose the folder again.";

  return {
    items: [...items.values()],
    hasSettingsFile: relative.some(({ path }) => path === settingsFile),
    note,
    read: (names) => withModes(kept.filter((entry) => names.includes(topName(entry)))),
  };
}

/** Returns the source for a directory in an instance. */
async function readDirectory(id: string, path: string): Promise<Source> {
  const { entries, truncated } = await listFiles(id, path);
  if (!entries) throw new ApiError(`${path} isn't a directory`, "invalid");
  if (truncated) throw new ApiError(`${path} has too many files to list.\nChoose a subdirectory.`, "invalid");

  // Apply the ignore rules to the listing. Nothing is downloaded yet, so empty blobs stand in for the files.
  const dropIgnored = await readIgnoreRules(id, path, entries);
  const listed = entries.filter(({ type }) => type !== "other");
  const standIns = listed.map(({ name, type }) => ({
    path: name,
    file: type === "directory" ? undefined : new Blob(),
  }));
  const kept = await dropIgnored(standIns);
  const offered = listed.filter(({ name }) => kept.some(({ path }) => path === name));

  return {
    items: offered.map(({ name, type }) => ({ name, isDirectory: type === "directory" })),
    hasSettingsFile: entries.some(({ name }) => name === settingsFile),
    note: `Skipped: ${skippedFiles}. Packages you installed aren't copied, so install them in the command.`,
    read: async (names) => {
      const chosen = offered.filter(({ name }) => names.includes(name));
      const downloaded = await readFromInstance(id, path, chosen);

      // The listing only covered the top level, so apply the rules again to the contents of the directories.
      const files = await dropIgnored(downloaded);

      checkLinks(path.replace(/\/$/, ""), files);
      return files;
    },
  };
}

/** Rethrows a folder's read error with advice. Browsers won't read a file that changed after it was chosen. */
function explainStaleFolder(error: unknown): never {
  if (error instanceof ApiError) throw error;
  throw new ApiError(
    "Couldn't read the folder: a file changed after you chose it.\nChoose the folder again.",
    "invalid",
  );
}

/** Tracks the code that the user selected in the form, and uploads it on request. */
export function useCode({ flags }: Draft, set: FormProps["set"]): Code {
  // origin is where the code comes from: fromComputer, an instance's ID, or empty for code that's already in the image.
  const { code: origin, "code-path": path } = flags;
  const folder = useSignal<Entry[] | undefined>(undefined);

  const readSource = async () => {
    if (origin === fromComputer) {
      if (!folder.value) return undefined;
      return readFolder(folder.value).catch(explainStaleFolder);
    }
    return origin && path ? readDirectory(origin, path) : undefined;
  };
  const source = useResource(readSource, [origin, path, folder.value]);

  // "code-toggled" lists the items whose checkbox differs from its default. Slashes separate them, because a file
  // name can't contain one.
  const toggled = flags["code-toggled"]?.split("/") ?? [];

  const isChecked = (name: string) => {
    const checkedByDefault = !isSkippedByDefault(name);
    return toggled.includes(name) ? !checkedByDefault : checkedByDefault;
  };

  const toggle = (name: string) => {
    const next = toggled.includes(name) ? toggled.filter((other) => other !== name) : [...toggled, name];
    set({ "code-toggled": next.join("/") });
  };

  const chooseFolder = (entries: Entry[]) => {
    if (!entries.length) return;
    folder.value = entries;
    set({ "code-path": topName(entries[0]) });
  };

  const upload = async () => {
    if (!origin) return {};

    const current = await readSource(); // files may have been added since the list was shown
    const names = current?.items.map(({ name }) => name).filter(isChecked) ?? [];
    if (!current || !names.length) {
      throw new ApiError("No code selected.\nChoose a folder and check at least one file.", "invalid");
    }

    const name = directoryName(path);
    try {
      const entries = await current.read(names);
      const uploaded = await uploadCode(flags.workspace || undefined, name, entries);
      return { work_dir: name, upload: uploaded };
    } catch (error) {
      if (origin === fromComputer) explainStaleFolder(error);
      throw error;
    }
  };

  return { source, isChecked, toggle, chooseFolder, upload };
}

/** Fetches an instance along with the image of its latest run. */
async function readWithImage(id: string) {
  const instance = await readInstance(id);
  const run = instance?.run ? await readRun(instance.run) : undefined;
  return instance && { ...instance, image: run?.spec?.image };
}

interface CodeFieldProps {
  form: FormProps;
  code: Code;
  /** The image to suggest for an uploaded folder, since the job template's own image has no Python. */
  defaultImage: string | undefined;
}

export function CodeField({ form, code, defaultImage }: CodeFieldProps) {
  const { code: origin = "", "code-path": path, image } = form.draft.flags;
  const isUploaded = !!origin;
  const fromInstance = isUploaded && origin !== fromComputer; // then origin is the instance's ID

  const ownInstances = useResource(() => readInstances({ workspace: "*", kind: "interactive", mine: true }), []);
  const selected = useResource(async () => (fromInstance ? readWithImage(origin) : undefined), [origin]);
  const instance = selected.value.value;

  // Suggest an image that suits the code, but never replace one that the user entered. The draft remembers the last
  // suggestion, so an image that differs from it must be the user's.
  const imageForFolder = isUploaded ? defaultImage : "";
  const suggested = fromInstance ? instance?.image : imageForFolder;
  useEffect(() => {
    const { "suggested-image": previous = "" } = form.draft.flags;
    const userChoseImage = image && image !== previous;
    if (suggested && !userChoseImage) form.set({ image: suggested, "suggested-image": suggested });

    // Once the instance has loaded, fill in a default directory, and save the instance's name for the CLI command.
    if (instance) form.set({ "code-path": path || instance.start_dir || "/", "code-instance": instance.name });
  }, [suggested, instance]);

  const withFiles = (ownInstances.value.value ?? []).filter(({ volume }) => volume);
  const instanceOptions = withFiles.map(({ id, name }): [string, string] => [id, `Files in ${name}`]);

  // Switching to another source resets everything that was selected in the old one.
  const setSource: FormProps["set"] = (flags) =>
    form.set({ ...flags, "code-path": "", "code-instance": "", "code-toggled": "" });

  const source = code.source.value.value;
  return (
    <>
      <Choice
        form={{ ...form, set: setSource }}
        name="code"
        label="Code"
        path={["upload", "work_dir"]}
        hint={<HelpLink to="users/web-ui#run-your-code-as-a-job" />}
        options={[["", "Already in the image"], [fromComputer, "Folder on this computer"], ...instanceOptions]}
      />
      {fromInstance && <Text form={form} name="code-path" label="Directory" required />}
      {isUploaded && (
        <div class="wide stack code-files">
          {origin === fromComputer && (
            <div class="buttons">
              <FileButton text="Choose folder" isFolder onChoose={code.chooseFolder} />
              {source && <b>{path}</b>}
            </div>
          )}
          <Problem of={code.source} />
          {fromInstance && !source && !code.source.error.value && <Skeleton width={240} />}
          {source?.hasSettingsFile && (instance || !fromInstance) && (
            <SettingsFileNotice instance={instance} path={path} onChange={selected.refresh} />
          )}
          {source && <Items source={source} code={code} />}
        </div>
      )}
    </>
  );
}

const Items = ({ source: { items, note }, code }: { source: Source; code: Code }) => (
  <fieldset class="checks">
    <legend>Files to include</legend>
    {items.map(({ name, isDirectory }) => (
      <label key={name} class="check">
        <input
          type="checkbox"
          name={`include ${name}`}
          checked={code.isChecked(name)}
          onChange={() => code.toggle(name)}
        />
        <code>{isDirectory ? `${name}/` : name}</code>
      </label>
    ))}
    <small>
      {!items.length && "Nothing to include. "}
      {note}
    </small>
  </fieldset>
);
