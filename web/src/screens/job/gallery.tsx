// Shows the images among a job's results, a page at a time.
import { useSignal } from "@preact/signals";
import { Action, Dialog } from "../../components/controls";
import { Picture } from "../../components/picture";
import { Problem } from "../../components/placeholders";
import { hasImageName, type ImageFile } from "../../images";
import { useResource } from "../../live";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { isLive } from "./data";
import { findImages } from "./find-images";
import type { Report } from "./metrics";

/** How many images are in the browser's memory at a time. */
const pageSize = 6;

export function Gallery({ job, report }: { job: Instance; report: Report }) {
  // Reading someone else's files can be audited, so opening their job's page mustn't do it.
  const wasRequested = useSignal(false);
  const isWanted = wasRequested.value || isMe(job.owner);

  // The report lists only some of the top-level entries.
  const { files = [], file_count: fileCount = 0 } = report;
  const mayHaveImages = fileCount > files.length || files.some(({ name, directory }) => directory || hasImageName(name));
  if (!mayHaveImages) return null;

  if (isWanted) return <Images key={job.id} job={job} wasRequested={wasRequested.value} />;
  return (
    <div>
      <button type="button" class="small" onClick={() => (wasRequested.value = true)}>
        Show images
      </button>
    </div>
  );
}

function Images({ job, wasRequested }: { job: Instance; wasRequested: boolean }) {
  const found = useResource(() => findImages(job), [job.run, job.status]);
  const start = useSignal(0);
  const enlarged = useSignal<ImageFile | undefined>(undefined);

  const { images, isPartial } = found.value.value ?? {};
  if (!images?.length) {
    // Most results have no images, so only someone who asked for them needs an answer.
    if (!wasRequested) return null;
    if (!images) return <Problem of={found} />;
    return <p class="soft">{isPartial ? "The results are too large to search for images." : "No images."}</p>;
  }

  const first = start.value < images.length ? start.value : 0;
  const page = images.slice(first, first + pageSize);
  const pageButton = (label: string, to: number) => (
    <button type="button" class="small" disabled={!images[to]} onClick={() => (start.value = to)}>
      {label}
    </button>
  );

  return (
    <>
      <ul class="gallery" aria-label="Images">
        {page.map((image) => (
          <li key={image.path}>
            <button type="button" title={`Enlarge ${image.path}`} onClick={() => (enlarged.value = image)}>
              <Picture file={image} />
            </button>
            <code title={image.path}>{image.path}</code>
          </li>
        ))}
      </ul>
      <div class="buttons gallery-tools">
        {images.length > pageSize && (
          <>
            {pageButton("Previous", first - pageSize)}
            {pageButton("Next", first + pageSize)}
            <small>{`${first + 1}–${first + page.length} of ${images.length} images`}</small>
          </>
        )}
        {isLive(job) && (
          <Action small run={found.refresh}>
            Refresh
          </Action>
        )}
        {isPartial && <small>There may be more images in the download.</small>}
      </div>
      {enlarged.value && (
        <Dialog title={enlarged.value.path} onClose={() => (enlarged.value = undefined)}>
          <div class="content">
            <Picture file={enlarged.value} />
          </div>
        </Dialog>
      )}
    </>
  );
}
