// Short messages: at the bottom of the window, and for screen readers.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { Action } from "./controls";

interface Toast {
  key: number;
  text: string;
  /** What Undo brings back, and what stays lost. */
  detail?: string;
  undo?: () => Promise<void>;
}

const toasts = signal<Toast[]>([]);
const mostToasts = 3;
let lastKey = 0;

/** Shows a message for 10 s. */
export function toast(text: string, more: Pick<Toast, "detail" | "undo"> = {}) {
  toasts.value = [...toasts.value, { key: ++lastKey, text, ...more }].slice(-mostToasts);
}

const dismiss = (key: number) => void (toasts.value = toasts.value.filter((other) => other.key !== key));

/** The messages. The frame shows this component once. */
export function Toasts() {
  useEffect(() => () => void (toasts.value = []), []); // the next user has other runs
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
