// Collects the files and directories that the user picked or dropped for upload.
import type { Entry } from "./tar";

/** Returns the files picked in a file input. Files from a picked directory keep their relative paths. */
export const fromInput = (input: HTMLInputElement): Entry[] =>
  [...(input.files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

/** Returns all dropped files, including everything inside dropped directories. */
export async function fromDrop(data: DataTransfer): Promise<Entry[]> {
  // The browser empties data.items as soon as the event handler returns, so read them all before the first await.
  const items = [...data.items].map((item) => item.webkitGetAsEntry()).filter((item) => item !== null);
  return (await Promise.all(items.map(readItem))).flat();
}

async function readItem(item: FileSystemEntry): Promise<Entry[]> {
  const path = item.fullPath.replace(/^\//, "");
  if (item.isFile) {
    const file = await new Promise<File>((resolve, reject) => (item as FileSystemFileEntry).file(resolve, reject));
    return [{ path, file }];
  }

  const children = await readDirectory((item as FileSystemDirectoryEntry).createReader());
  const descendants = await Promise.all(children.map(readItem));
  return [{ path }, ...descendants.flat()];
}

/** Reads a whole directory. Browsers return its entries in batches, ending with an empty one. */
async function readDirectory(reader: FileSystemDirectoryReader): Promise<FileSystemEntry[]> {
  const entries: FileSystemEntry[] = [];
  for (;;) {
    const batch = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (!batch.length) return entries;
    entries.push(...batch);
  }
}
