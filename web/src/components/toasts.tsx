// Short messages at the bottom of the window, and announcements for screen readers.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { Action } from "./controls";

interface Toast {
  key: number;
  text: string;
  /** A second line, such as what Undo does and doesn't restore. */
  detail?: string;
  undo?: () => Promise<void>;
}

const toasts = signal<Toast[]>([]);
const maxToasts = 3;
let lastKey = 0;

/** Shows a message for 10 seconds. */
export function toast(text: string, options: Pick<Toast, "detail" | "undo"> = {}) {
  lastKey++;
  const added = { key: lastKey, text, ...options };
  toasts.value = [...toasts.value, added].slice(-maxToasts);
}

function dismiss(key: number) {
  toasts.value = toasts.value.filter((other) => other.key !== key);
}

/** Shows the current toasts, each until the CSS animation of its <i> ends. Render it only once, at the app's root. */
export function Toasts() {
  // Drop the toasts on sign-out, so that the next user doesn't see them.
  useEffect(() => {
    return () => {
      toasts.value = [];
    };
  }, []);

  return (
    <div class="toasts" role="status">
      {toasts.value.map(({ key, text, detail, undo }) => (
        <div key={key} class="toast">
          <p>
            {text}
            {detail && <small>{detail}</small>}
          </p>
          {undo && <Action run={() => undo().then(() => dismiss(key))}>Undo</Action>}
          <i onAnimationEnd={() => dismiss(key)} />
        </div>
      ))}
    </div>
  );
}

/** A message for screen readers about a change that happened elsewhere on the screen. */
export const announcement = signal("");
