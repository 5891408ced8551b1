// Where a job's code comes from: its image, a folder on the user's computer, or one of the user's instances.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, ApiError, bodyOf } from "../../api";
import { HelpLink } from "../../components/help-link";
import { Problem, Skeleton } from "../../components/placeholders";
import { readInstance, readInstances } from "../../data";
import { bytes, count } from "../../format";
import { useResource } from "../../live";
import type { CreateInstanceRequest, FileEntry, Listing } from "../../model";
import type { Resource } from "../../resource";
import type { Entry } from "../instance/tar";
import { FileButton } from "../instance/uploads";
import { isSkippedByDefault, readFromInstance, uploadCode, withModes, withoutIgnored } from "./code";
import { directoryName, type Draft, fromComputer } from "./draft";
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

const topName = ({ path }: Entry) => path.split("/")[0];

async function readFolder(picked: Entry[]): Promise<Source> {
  const all = picked.map((entry) => ({ ...entry, path: entry.path.slice(topName(entry).length + 1) }));
  const kept = await withoutIgnored(all);
  const skipped = all.length - kept.length;
  return {
    items: [...new Map(kept.map((entry) => [topName(entry), { name: topName(entry), isDirectory: entry.path.includes("/") }])).values()],
    note: `${count(kept.length, "file")} (${bytes(kept.reduce((sum, { file }) => sum + file!.size, 0))})${skipped ? `, plus ${skipped} skipped because of .git, .gitignore or .berthignore` : ""}.`,
    read: (names) => withModes(kept.filter((entry) => names.includes(topName(entry)))),
  };
}

async function readDirectory(id: string, path: string): Promise<Source> {
  const { entries, truncated } = (await bodyOf(api.GET("/berth/v1/instances/{id}/files/list", { params: { path: { id }, query: { path } } }))) as Listing;
  if (!entries) throw new ApiError(`${path} isn't a directory`, "invalid");
  if (truncated) throw new ApiError(`${path} has too many files to list.\nChoose a subdirectory.`, "invalid");
  const offered = entries.filter(({ name, type }: FileEntry) => name !== ".git" && ["file", "directory", "link"].includes(type));
  return {
    items: offered.map(({ name, type }) => ({ name, isDirectory: type === "directory" })),
    note: "The job gets a copy of these files, but not packages you installed. Install those in the command.",
    read: (names) => readFromInstance(id, path, offered.filter(({ name }) => names.includes(name))),
  };
}

export function useCode({ flags }: Draft, set: FormProps["set"]): Code {
  const { code, "code-path": path } = flags;
  const folder = useSignal<Entry[] | undefined>(undefined);
  const toggled = useSignal<string[]>([]);
  const read = async () => (code === fromComputer ? folder.value && readFolder(folder.value) : code && path ? readDirectory(code, path) : undefined);
  const source = useResource(read, [code, path, folder.value]);
  useEffect(() => void (toggled.value = []), [source]);
  const isChecked = (name: string) => isSkippedByDefault(name) === toggled.value.includes(name);
  return {
    source,
    isChecked,
    toggle: (name) => (toggled.value = toggled.value.includes(name) ? toggled.value.filter((other) => other !== name) : [...toggled.value, name]),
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
      return { work_dir: name, upload: await uploadCode(flags.workspace || undefined, name, await current!.read(names)) };
    },
  };
}

async function readWithImage(id: string) {
  const instance = await readInstance(id);
  const run = instance?.run ? await bodyOf(api.GET("/berth/v1/runs/{id}", { params: { path: { id: instance.run } } })) : undefined;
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
        form={{ ...form, set: (flags) => form.set({ ...flags, "code-path": "", "code-instance": "" }) }}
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
    <small>{items.length ? note : "This directory is empty"}</small>
  </fieldset>
);
