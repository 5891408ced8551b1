// Loads images that users' programs wrote. These files are untrusted, so their names only decide whether it's worth
// looking at them. Their first bytes decide whether they're shown.
import { ApiError } from "./api";
import { bytes } from "./format";

const maxImageBytes = 16 * 2 ** 20;

/** A decoded pixel takes four bytes, however small the file is. This allows a 6000 by 4000 photo. */
const maxPixels = 25_000_000;

/** The formats that can be shown, and how their files start. SVG is missing on purpose: it can contain scripts. */
const signatures: Record<string, RegExp> = {
  "image/png": /^\x89PNG\r\n\x1a\n/,
  "image/jpeg": /^\xff\xd8\xff/,
  "image/gif": /^GIF8[79]a/,
  "image/webp": /^RIFF[^]{4}WEBP/,
};

const signatureBytes = 12;

export const hasImageName = (path: string) => /\.(png|jpe?g|gif|webp)$/i.test(path);

/** Returns the media type of a file in one of the allowed formats, or undefined for any other file. */
export async function imageTypeOf(file: Blob): Promise<string | undefined> {
  const start = new Uint8Array(await file.slice(0, signatureBytes).arrayBuffer());
  const text = String.fromCharCode(...start);
  return Object.keys(signatures).find((type) => signatures[type].test(text));
}

/** Reads up to limit bytes of a download, and cancels the rest. */
export async function readAtMost(stream: ReadableStream<Uint8Array>, limit: number): Promise<Blob> {
  const reader = stream.getReader();
  const chunks: BlobPart[] = [];
  let size = 0;

  try {
    while (size < limit) {
      const { done, value } = await reader.read();
      if (done) break;
      chunks.push(value as BlobPart);
      size += value.length;
    }
    await reader.cancel();
  } catch {
    throw new ApiError("The download was interrupted", "unavailable");
  }
  return new Blob(chunks).slice(0, limit);
}

/** A file that may be an image. */
export interface ImageFile {
  path: string;
  size: number;
  open: () => Promise<ReadableStream<Uint8Array>>;
}

const cantShow = (why: string) => new ApiError(why, "invalid");

/**
 * Downloads an image, and returns a URL for an img element. The caller must revoke it. Throws an ApiError if the file
 * is too large, or isn't in one of the allowed formats.
 */
export async function loadImage({ size, open }: ImageFile): Promise<string> {
  if (size > maxImageBytes) throw cantShow(`Too large to show (${bytes(size)})`);

  // The file may have grown since it was listed.
  const file = await readAtMost(await open(), maxImageBytes);
  const type = await imageTypeOf(file);
  if (!type) throw cantShow("Not a PNG, JPEG, GIF, or WebP image");

  // The URL has the UI's origin. Its type keeps the file an image even if the user opens it in a new tab.
  const url = URL.createObjectURL(new Blob([file], { type }));
  try {
    await checkDimensions(url);
  } catch (error) {
    URL.revokeObjectURL(url);
    throw error;
  }
  return url;
}

/** Throws if an image has too many pixels. Browsers read only the header of an image that isn't on the page. */
async function checkDimensions(url: string) {
  const image = new Image();
  await new Promise((resolve, reject) => {
    image.onload = resolve;
    image.onerror = () => reject(cantShow("Can't show this image: it's damaged or too large"));
    image.src = url;
  });

  const { naturalWidth: width, naturalHeight: height } = image;
  if (width * height > maxPixels) throw cantShow(`Too large to show (${width} × ${height} pixels)`);
}
