// Files and folders that the user has chosen or dropped.
import type { Entry } from "./tar";

/** Returns chosen files. Files of a chosen folder have their path in the folder. */
export const fromInput = (input: HTMLInputElement): Entry[] =>
  [...(input.files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

/** Returns all dropped files, and the files in dropped folders. */
export async function fromDrop(data: DataTransfer): Promise<Entry[]> {
  // The list is empty after the event, so that all items are taken before the first wait.
  const items = [...data.items].map((item) => item.webkitGetAsEntry()).filter((item) => item !== null);
  return (await Promise.all(items.map(readItem))).flat();
}

async function readItem(item: FileSystemEntry): Promise<Entry[]> {
  const path = item.fullPath.replace(/^\//, "");
  if (item.isFile) {
    const file = await new Promise<File>((resolve, reject) => (item as FileSystemFileEntry).file(resolve, reject));
    return [{ path, file }];
  }
  const children = await readFolder((item as FileSystemDirectoryEntry).createReader());
  return [{ path }, ...(await Promise.all(children.map(readItem))).flat()];
}

/** Browsers return the content of a folder in several parts. */
async function readFolder(reader: FileSystemDirectoryReader): Promise<FileSystemEntry[]> {
  const all: FileSystemEntry[] = [];
  for (;;) {
    const part = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (!part.length) return all;
    all.push(...part);
  }
}
