// A button that opens a small window with links and buttons.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useId, useRef } from "preact/hooks";

interface MenuProps {
  /** What the button shows. */
  text: ComponentChildren;
  /** What screen readers say, if the text alone isn't clear. */
  label?: string;
  /** The classes of the button, such as "primary" or "small icon". */
  kind?: string;
  /** Returns the content. The content is only an element of the page while the menu is open. */
  children: (close: () => void) => ComponentChildren;
}

const gap = 4; // between the button and the menu, in pixels
const maxWidth = 360; // of a menu, in pixels

/** A menu above all other parts of the page. Escape and a click elsewhere close the menu. */
export function Menu({ text, label, kind, children }: MenuProps) {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const panel = useRef<HTMLDivElement>(null);
  const isOpen = useSignal(false);
  const close = () => panel.current?.hidePopover();
  const open = (event: ToggleEvent) => {
    if (event.newState !== "open") return;
    isOpen.value = true;
    placeBeside(panel.current!, button.current!.getBoundingClientRect());
    addEventListener("scroll", close, { passive: true, once: true });
  };
  // The browser has moved the focus back to the button when this event arrives.
  const afterToggle = (event: ToggleEvent) => {
    if (event.newState === "open") return;
    isOpen.value = false;
    removeEventListener("scroll", close);
  };
  return (
    <>
      <button ref={button} type="button" class={kind} popovertarget={id} aria-label={label} aria-expanded={isOpen.value}>
        {text}
      </button>
      <div
        ref={panel}
        id={id}
        class="menu"
        popover="auto"
        onClick={({ target }) => (target as Element).closest("a") && close()}
        onBeforeToggle={open}
        onToggle={afterToggle}
      >
        {isOpen.value && children(close)}
      </div>
    </>
  );
}

/** Puts a menu below a button, or above a button in the lower part of the window. */
function placeBeside(panel: HTMLElement, button: DOMRect) {
  const isLow = button.bottom > innerHeight * 0.6;
  panel.style.top = isLow ? "auto" : `${button.bottom + gap}px`;
  panel.style.bottom = isLow ? `${innerHeight - button.top + gap}px` : "auto";
  const hasRoom = button.right > maxWidth;
  panel.style.right = hasRoom ? `${Math.max(gap, document.documentElement.clientWidth - button.right)}px` : "auto";
  panel.style.left = hasRoom ? "auto" : `${gap}px`;
}
