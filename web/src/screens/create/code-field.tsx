// Where a job's code comes from: its image, a folder on the user's computer, or one of the user's instances.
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
import { checkLinks, isSkippedByDefault, readFromInstance, uploadCode, withModes, withoutIgnored } from "./code";
import { directoryName, type Draft, fromComputer } from "./draft";
import { readIgnoreRules } from "./ignore-rules";
import { Choice, type FormProps, Text } from "./input";

/** A file or directory at the top of the code's directory. */
interface Item {
  name: string;
  isDirectory: boolean;
}

/** The code that the user picked, whatever its source. */
interface Source {
  items: Item[];
  note?: string;
  read: (names: string[]) => Promise<Entry[]>;
}

export interface Code {
  source: Resource<Source | undefined>;
  chooseFolder: (entries: Entry[]) => void;
  isChecked: (name: string) => boolean;
  toggle: (name: string) => void;
  /** Uploads the checked files, and returns the request fields that use them. */
  upload: () => Promise<Partial<CreateInstanceRequest>>;
}

const skippedFiles = ".git, credential files such as .env, and whatever .gitignore or .berthignore excludes";

const topName = ({ path }: Entry) => path.split("/")[0];

async function readFolder(picked: Entry[]): Promise<Source> {
  const all = picked.map((entry) => ({ ...entry, path: entry.path.slice(topName(entry).length + 1) }));
  const kept = await withoutIgnored(all);
  return {
    items: [...new Map(kept.map((entry) => [topName(entry), { name: topName(entry), isDirectory: entry.path.includes("/") }])).values()],
    note: `Found ${count(kept.length, "file")} (${bytes(kept.reduce((sum, { file }) => sum + file!.size, 0))}). Skipped: symlinks, empty directories, ${skippedFiles}. Ignore files outside this folder don't apply. If you change or add files, choose the folder again.`,
    read: (names) => withModes(kept.filter((entry) => names.includes(topName(entry)))),
  };
}

async function readDirectory(id: string, path: string): Promise<Source> {
  const { entries, truncated } = await listFiles(id, path);
  if (!entries) throw new ApiError(`${path} isn't a directory`, "invalid");
  if (truncated) throw new ApiError(`${path} has too many files to list.\nChoose a subdirectory.`, "invalid");
  const keep = await readIgnoreRules(id, path, entries);
  const listed = entries.filter(({ type }) => type !== "other");
  const kept = await keep(listed.map(({ name, type }) => ({ path: name, file: type === "directory" ? undefined : new Blob() })));
  const offered = listed.filter(({ name }) => kept.some(({ path }) => path === name));
  return {
    items: offered.map(({ name, type }) => ({ name, isDirectory: type === "directory" })),
    note: `Skipped: ${skippedFiles}. Packages you installed aren't copied, so install them in the command.`,
    read: async (names) => {
      const files = await keep(await readFromInstance(id, path, offered.filter(({ name }) => names.includes(name))));
      checkLinks(path.replace(/\/$/, ""), files);
      return files;
    },
  };
}

/** Browsers refuse to read a file that has changed since the user chose it. */
function explainStaleFolder(error: unknown): never {
  if (error instanceof ApiError) throw error;
  throw new ApiError("Couldn't read the folder: a file changed after you chose it.\nChoose the folder again.", "invalid");
}

export function useCode({ flags }: Draft, set: FormProps["set"]): Code {
  const { code, "code-path": path } = flags;
  const folder = useSignal<Entry[] | undefined>(undefined);
  const toggled = flags["code-toggled"]?.split("/") ?? []; // the items that differ from the default; no name contains a slash
  const read = async () => (code === fromComputer ? folder.value && readFolder(folder.value).catch(explainStaleFolder) : code && path ? readDirectory(code, path) : undefined);
  const source = useResource(read, [code, path, folder.value]);
  const isChecked = (name: string) => isSkippedByDefault(name) === toggled.includes(name);
  return {
    source,
    isChecked,
    toggle: (name) => set({ "code-toggled": (toggled.includes(name) ? toggled.filter((other) => other !== name) : [...toggled, name]).join("/") }),
    chooseFolder: (entries) => {
      if (!entries.length) return;
      folder.value = entries;
      set({ "code-path": topName(entries[0]) });
    },
    upload: async () => {
      if (!code) return {};
      const current = await read(); // files may have been added since the list was shown
      const names = current?.items.map(({ name }) => name).filter(isChecked) ?? [];
      if (!names.length) throw new ApiError("No code selected.\nChoose a folder and check at least one file.", "invalid");
      const name = directoryName(path);
      const upload = current!.read(names).then((entries) => uploadCode(flags.workspace || undefined, name, entries));
      return { work_dir: name, upload: await (code === fromComputer ? upload.catch(explainStaleFolder) : upload) };
    },
  };
}

async function readWithImage(id: string) {
  const instance = await readInstance(id);
  const run = instance?.run ? await readRun(instance.run) : undefined;
  return instance && { ...instance, image: run?.spec?.image };
}

/** defaultImage is for uploaded folders, since the job template's own image has no Python. */
export function CodeField({ form, code, defaultImage }: { form: FormProps; code: Code; defaultImage: string | undefined }) {
  const { code: from = "", "code-path": path, image } = form.draft.flags;
  const instances = useResource(() => readInstances({ workspace: "*", kind: "interactive", mine: true }), []).value.value ?? [];
  const isInstance = !!from && from !== fromComputer;
  const instance = useResource(async () => (isInstance ? readWithImage(from) : undefined), [from]).value.value;
  const suggested = isInstance ? instance?.image : from && defaultImage;
  useEffect(() => {
    const { "suggested-image": previous = "" } = form.draft.flags;
    if (suggested && (!image || image === previous)) form.set({ image: suggested, "suggested-image": suggested });
    if (instance) form.set({ "code-path": path || instance.start_dir || "/", "code-instance": instance.name });
  }, [suggested, instance]);
  const options = instances.filter(({ volume }) => volume).map(({ id, name }): [string, string] => [id, `Files in ${name}`]);
  const source = code.source.value.value;
  return (
    <>
      <Choice
        form={{ ...form, set: (flags) => form.set({ ...flags, "code-path": "", "code-instance": "", "code-toggled": "" }) }}
        name="code"
        label="Code"
        path={["upload", "work_dir"]}
        hint={<HelpLink to="users/web-ui#run-your-code-as-a-job" />}
        options={[["", "Already in the image"], [fromComputer, "Folder on this computer"], ...options]}
      />
      {isInstance && <Text form={form} name="code-path" label="Directory" required />}
      {from && (
        <div class="wide stack code-files">
          {from === fromComputer && (
            <div class="buttons">
              <FileButton text="Choose folder" isFolder onChoose={code.chooseFolder} />
              {source && <b>{path}</b>}
            </div>
          )}
          <Problem of={code.source} />
          {isInstance && !source && !code.source.error.value && <Skeleton width={240} />}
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
        <input type="checkbox" name={`include ${name}`} checked={code.isChecked(name)} onChange={() => code.toggle(name)} />
        <code>{isDirectory ? `${name}/` : name}</code>
      </label>
    ))}
    <small>{!items.length && "Nothing to include. "}{note}</small>
  </fieldset>
);
