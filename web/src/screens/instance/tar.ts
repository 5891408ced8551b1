// Reads and writes tar archives in the POSIX pax format. Each entry has a fixed-size header in the older ustar format.
// Values that don't fit in that header go in extended (pax) records just before it.

export interface Entry {
  /** The path relative to the target directory, such as "data/a.csv". */
  path: string;
  /** The contents, or undefined for a directory or symlink. */
  file?: Blob & { lastModified?: number };
  /** The target of a symlink. */
  link?: string;
  isExecutable?: boolean;
}

const blockSize = 512;
const maxUstarSize = 8 ** 11; // the size field holds eleven octal digits
const ownerExecuteBit = 0o100;

/** The values of a header's type field. */
const types = { file: "0", symlink: "2", directory: "5", extended: "x", globalExtended: "g" };

/** The position of each field in a ustar header. */
const fields = {
  name: { offset: 0, length: 100 },
  mode: { offset: 100, length: 8 },
  uid: { offset: 108, length: 8 },
  gid: { offset: 116, length: 8 },
  size: { offset: 124, length: 12 },
  modified: { offset: 136, length: 12 },
  checksum: { offset: 148, length: 8 },
  type: { offset: 156, length: 1 },
  linkTarget: { offset: 157, length: 100 },
  magic: { offset: 257, length: 6 },
  version: { offset: 263, length: 2 },
  prefix: { offset: 345, length: 155 },
};

type FieldName = keyof typeof fields;

function typeOf({ file, link }: Entry): string {
  if (file) return types.file;
  return link ? types.symlink : types.directory;
}

/** Returns an archive that contains the entries. The browser doesn't read the files until the archive is uploaded. */
export function tar(entries: Entry[]): Blob {
  const parts: BlobPart[] = [];
  for (const entry of entries) {
    const { path, file, link, isExecutable } = entry;
    const type = typeOf(entry);
    const name = type === types.directory ? `${path}/` : path;
    const size = file?.size ?? 0;

    const records = extendedRecords(name, size, link);
    if (records.length) parts.push(header("pax", types.extended, records.length, 0), records, padding(records.length));

    const modifiedSeconds = (file?.lastModified ?? Date.now()) / 1000;
    parts.push(header(name, type, size, modifiedSeconds, isExecutable));
    if (file) parts.push(file, padding(size));
  }

  // Two empty blocks mark the end of the archive.
  parts.push(new Uint8Array(2 * blockSize));
  return new Blob(parts, { type: "application/x-tar" });
}

/** Returns the zeros that fill up the last block after size bytes. */
const padding = (size: number) => new Uint8Array((blockSize - (size % blockSize)) % blockSize);

const encoder = new TextEncoder();

/** Returns the pax records for an entry: its symlink target, a long or non-ASCII name, and a size that's too large. */
function extendedRecords(name: string, size: number, link?: string): Uint8Array<ArrayBuffer> {
  const records: Uint8Array[] = [];
  if (link) records.push(record("linkpath", link));
  if (name.length > fields.name.length || /[^\x20-\x7e]/.test(name)) records.push(record("path", name));
  if (size >= maxUstarSize) records.push(record("size", String(size)));

  const totalLength = records.reduce((sum, { length }) => sum + length, 0);
  const joined = new Uint8Array(totalLength);
  let offset = 0;
  for (const bytes of records) {
    joined.set(bytes, offset);
    offset += bytes.length;
  }
  return joined;
}

/** Returns a pax record, "LENGTH KEY=VALUE\n". */
function record(key: string, value: string): Uint8Array {
  const rest = encoder.encode(` ${key}=${value}\n`);

  // LENGTH counts its own digits, and adding them can make the number one digit longer. Repeat until it's stable.
  let length = rest.length;
  while (length !== rest.length + String(length).length) {
    length = rest.length + String(length).length;
  }

  const full = new Uint8Array(length);
  full.set(encoder.encode(String(length)));
  full.set(rest, length - rest.length);
  return full;
}

const octal = (value: number, digits: number) => Math.floor(value).toString(8).padStart(digits, "0");

/** Returns a ustar header. If the name or size doesn't fit, the pax records before it hold the real value. */
function header(
  name: string,
  type: string,
  size: number,
  modifiedSeconds: number,
  isExecutable = false,
): Uint8Array<ArrayBuffer> {
  const block = new Uint8Array(blockSize);
  const write = (field: FieldName, text: string) => block.set(encoder.encode(text), fields[field].offset);

  write("name", name.replace(/[^\x20-\x7e]/g, "_").slice(0, fields.name.length));
  write("mode", type === types.directory || isExecutable ? "0000755\0" : "0000644\0");
  write("size", octal(size < maxUstarSize ? size : 0, 11));
  write("modified", octal(Math.max(0, modifiedSeconds), 11));
  write("type", type);
  write("magic", "ustar\0");
  write("version", "00");

  // These IDs don't matter, because the container's user will own the files.
  write("uid", "0000000\0");
  write("gid", "0000000\0");

  // The checksum is computed with spaces in its own field.
  write("checksum", " ".repeat(fields.checksum.length));
  const checksum = block.reduce((sum, byte) => sum + byte, 0);
  write("checksum", `${octal(checksum, 6)}\0 `);

  return block;
}

const decoder = new TextDecoder();

/** Returns the text of a header field, up to its first NUL. */
function readField(header: Uint8Array, field: FieldName): string {
  const { offset, length } = fields[field];
  return decoder.decode(header.subarray(offset, offset + length)).split("\0")[0];
}

/** Returns the files, directories and symlinks in an archive from the server. Throws if the archive is truncated. */
export async function untar(archive: Blob): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const entry of readEntries(archive)) entries.push(entry);
  return entries;
}

/** Like untar, but yields the complete entries of a truncated archive before it throws. */
export async function* readEntries(archive: Blob): AsyncGenerator<Entry> {
  let extended: Record<string, string> = {};
  let offset = 0;

  for (;;) {
    const block = new Uint8Array(await archive.slice(offset, offset + blockSize).arrayBuffer());
    if (block.length < blockSize) throw new Error("truncated archive");
    if (block.every((byte) => byte === 0)) return;

    const size = parseInt(readField(block, "size"), 8);
    const content = archive.slice(offset + blockSize, offset + blockSize + size);
    if (content.size !== size) throw new Error("truncated archive");
    offset += blockSize + size + padding(size).length;

    const ustarPath = [readField(block, "prefix"), readField(block, "name")].filter(Boolean).join("/");
    const path = (extended.path ?? ustarPath).replace(/\/$/, "");

    const type = readField(block, "type");
    if (type === types.file) {
      const mode = parseInt(readField(block, "mode"), 8);
      yield { path, file: content, isExecutable: !!(mode & ownerExecuteBit) };
    } else if (type === types.symlink) {
      yield { path, link: extended.linkpath ?? readField(block, "linkTarget") };
    } else if (type === types.directory) {
      yield { path };
    } else if (type !== types.extended && type !== types.globalExtended) {
      throw new Error(`unsupported entry ${path}`);
    }

    // Extended records apply only to the entry that follows them.
    extended = type === types.extended ? parseRecords(new Uint8Array(await content.arrayBuffer())) : {};
  }
}

const maxLengthDigits = 20;

/** Parses pax records of the form "LENGTH KEY=VALUE\n". */
function parseRecords(data: Uint8Array): Record<string, string> {
  const records: Record<string, string> = {};
  let offset = 0;
  const peek = (length: number) => decoder.decode(data.subarray(offset, offset + length));

  for (;;) {
    const length = parseInt(peek(maxLengthDigits));
    if (Number.isNaN(length) || length <= 0) return records;

    const [, key, value] = /^\d+ ([^=]*)=([^]*)\n$/.exec(peek(length))!;
    records[key] = value;
    offset += length;
  }
}
