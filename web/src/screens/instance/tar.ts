// Archives in the format tar (POSIX pax). The browser reads the files only while the archive is sent.

export interface Entry {
  /** The path below the target directory, such as "data/a.csv". */
  path: string;
  /** Missing for a directory or symlink. */
  file?: Blob & { lastModified?: number };
  /** The target of a symlink. */
  link?: string;
  isExecutable?: boolean;
}

const blockSize = 512;
const maxUstarSize = 8 ** 11; // the field for the size has eleven octal digits

/** Returns an archive with files and directories. */
export function tar(entries: Entry[]): Blob {
  const parts: BlobPart[] = [];
  for (const { path, file, link, isExecutable } of entries) {
    const type = file ? "0" : link ? "2" : "5";
    const name = type === "5" ? `${path}/` : path;
    const size = file?.size ?? 0;
    const records = extendedRecords(name, size, link);
    if (records.length) parts.push(header("pax", "x", records.length, 0), records, padding(records.length));
    parts.push(header(name, type, size, (file?.lastModified ?? Date.now()) / 1000, isExecutable));
    if (file) parts.push(file, padding(size));
  }
  parts.push(new Uint8Array(2 * blockSize));
  return new Blob(parts, { type: "application/x-tar" });
}

const padding = (size: number) => new Uint8Array((blockSize - (size % blockSize)) % blockSize);

const encoder = new TextEncoder();

/** Returns the records for what a simple header can't hold: long names, letters outside of ASCII, and large sizes. */
function extendedRecords(name: string, size: number, link?: string): Uint8Array<ArrayBuffer> {
  const records: Uint8Array[] = link ? [record("linkpath", link)] : [];
  if (name.length > 100 || /[^\x20-\x7e]/.test(name)) records.push(record("path", name));
  if (size >= maxUstarSize) records.push(record("size", String(size)));
  const all = new Uint8Array(records.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const one of records) {
    all.set(one, at);
    at += one.length;
  }
  return all;
}

/** Returns a record "LENGTH KEY=VALUE\n". The length counts its own digits. */
function record(key: string, value: string): Uint8Array {
  const rest = encoder.encode(` ${key}=${value}\n`);
  let length = rest.length;
  while (length !== rest.length + String(length).length) length = rest.length + String(length).length;
  const full = new Uint8Array(length);
  full.set(encoder.encode(String(length)));
  full.set(rest, length - rest.length);
  return full;
}

/** Returns a ustar header. type is "0" for a file, "2" for a symlink, "5" for a directory, and "x" for extended records. */
function header(name: string, type: string, size: number, modified: number, isExecutable = false): Uint8Array<ArrayBuffer> {
  const block = new Uint8Array(blockSize);
  const write = (at: number, text: string) => block.set(encoder.encode(text), at);
  const octal = (value: number, digits: number) => Math.floor(value).toString(8).padStart(digits, "0");
  write(0, name.replace(/[^\x20-\x7e]/g, "_").slice(0, 100));
  write(100, type === "5" || isExecutable ? "0000755\0" : "0000644\0");
  write(108, "0000000\0" + "0000000\0"); // the owner is the user of the container
  write(124, octal(size < maxUstarSize ? size : 0, 11));
  write(136, octal(Math.max(0, modified), 11));
  write(148, " ".repeat(8)); // the checksum is calculated with blanks here
  write(156, type);
  write(257, "ustar\0" + "00");
  const checksum = block.reduce((sum, byte) => sum + byte, 0);
  write(148, `${octal(checksum, 6)}\0 `);
  return block;
}

const decoder = new TextDecoder();

/** Returns the files, directories and symlinks in an archive from the server. Throws if the archive is truncated. */
export async function untar(archive: Blob): Promise<Entry[]> {
  const entries: Entry[] = [];
  let extended: Record<string, string> = {};
  for (let at = 0; ; ) {
    const block = new Uint8Array(await archive.slice(at, at + blockSize).arrayBuffer());
    if (block.length < blockSize) throw new Error("truncated archive");
    if (block.every((byte) => byte === 0)) return entries;
    const field = (from: number, length: number) => decoder.decode(block.subarray(from, from + length)).split("\0")[0];
    const [type, size] = [field(156, 1), parseInt(field(124, 12), 8)];
    const content = archive.slice(at + blockSize, at + blockSize + size);
    at += blockSize + size + padding(size).length;
    const path = (extended.path ?? [field(345, 155), field(0, 100)].filter(Boolean).join("/")).replace(/\/$/, "");
    if (type === "0") entries.push({ path, file: content, isExecutable: !!(parseInt(field(100, 8), 8) & 0o100) });
    else if (type === "2") entries.push({ path, link: extended.linkpath ?? field(157, 100) });
    else if (type === "5") entries.push({ path });
    else if (type !== "x" && type !== "g") throw new Error(`unsupported entry ${path}`);
    extended = type === "x" ? parseRecords(new Uint8Array(await content.arrayBuffer())) : {};
  }
}

function parseRecords(data: Uint8Array): Record<string, string> {
  const records: Record<string, string> = {};
  for (let at = 0, length; (length = parseInt(decoder.decode(data.subarray(at, at + 20)))) > 0; at += length) {
    const [, key, value] = /^\d+ ([^=]*)=([^]*)\n$/.exec(decoder.decode(data.subarray(at, at + length)))!;
    records[key] = value;
  }
  return records;
}
