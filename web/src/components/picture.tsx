// Shows an image that a user's program wrote.
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { type ImageFile, loadImage } from "../images";
import { Skeleton } from "./placeholders";

/** Shows the file in an img element, or says why it can't. Each new file object is downloaded again. */
export function Picture({ file }: { file: ImageFile }) {
  const state = useSignal<{ url?: string; problem?: string }>({});

  useEffect(() => {
    let isCanceled = false;
    state.value = {};

    const loading = loadImage(file).then(
      (url) => ({ url, problem: undefined }),
      (error: Error) => ({ url: undefined, problem: error.message }),
    );
    void loading.then((result) => {
      if (!isCanceled) state.value = result;
    });

    return () => {
      isCanceled = true;
      void loading.then(({ url }) => url && URL.revokeObjectURL(url));
    };
  }, [file]);

  const { url, problem } = state.value;
  if (url) return <img class="picture" src={url} alt={file.path} />;
  return <small class="picture">{problem ?? <Skeleton width={80} />}</small>;
}
