import { signal } from "@preact/signals";
import type { ComponentType } from "preact";
import { useEffect } from "preact/hooks";
import { Failure, Skeleton } from "../components/placeholders";

/** Returns a screen component whose code is downloaded when it's first opened, so that the first page loads faster. */
export function lazy(load: () => Promise<ComponentType>): ComponentType {
  const view = signal<ComponentType | undefined>(undefined);
  const error = signal<Error | undefined>(undefined);

  return () => {
    useEffect(() => {
      load().then(
        (loaded) => {
          view.value = loaded;
        },
        () => {
          error.value = new Error("Couldn't load this screen. Check your connection, and reload the page.");
        },
      );
    }, []);

    const View = view.value;
    if (View) return <View />;
    return <div class="block">{error.value ? <Failure error={error.value} /> : <Skeleton width={280} />}</div>;
  };
}
