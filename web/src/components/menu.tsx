// A button that opens a popover menu of links and buttons.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useId, useRef } from "preact/hooks";

interface MenuProps {
  /** The button's content. */
  text: ComponentChildren;
  /** The name for screen readers, if the text alone isn't clear. */
  label?: string;
  /** The button's CSS classes, such as "primary" or "small icon". */
  kind?: string;
  /** Returns the menu's content, which is only rendered while the menu is open. */
  children: (close: () => void) => ComponentChildren;
}

const gap = 4; // pixels between the button and the menu
const maxMenuWidth = 360; // in pixels

/** A menu that opens on top of the page. Escape, scrolling or a click elsewhere closes it. */
export function Menu({ text, label, kind, children }: MenuProps) {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const panel = useRef<HTMLDivElement>(null);
  const open = useSignal(false);

  const close = () => panel.current?.hidePopover();

  const beforeToggle = (event: ToggleEvent) => {
    if (event.newState !== "open") return;

    open.value = true;
    placeBeside(panel.current!, button.current!.getBoundingClientRect());
    addEventListener("scroll", close, { passive: true, once: true });
  };

  // Remove the content only after the toggle, when the browser has moved the focus back to the button.
  const afterToggle = (event: ToggleEvent) => {
    if (event.newState === "open") return;

    open.value = false;
    removeEventListener("scroll", close);
  };

  const closeOnLinkClick = ({ target }: MouseEvent) => {
    if ((target as Element).closest("a")) close();
  };

  return (
    <>
      <button ref={button} type="button" class={kind} popovertarget={id} aria-label={label} aria-expanded={open.value}>
        {text}
      </button>
      <div
        ref={panel}
        id={id}
        class="menu"
        popover="auto"
        onClick={closeOnLinkClick}
        onBeforeToggle={beforeToggle}
        onToggle={afterToggle}
      >
        {open.value && children(close)}
      </div>
    </>
  );
}

/** Positions a menu below its button, or above it if the button is in the lower part of the window. */
function placeBeside(panel: HTMLElement, button: DOMRect) {
  const openUpward = button.bottom > innerHeight * 0.6;
  panel.style.top = openUpward ? "auto" : `${button.bottom + gap}px`;
  panel.style.bottom = openUpward ? `${innerHeight - button.top + gap}px` : "auto";

  // Align the right edges of the menu and the button, unless that could push the menu out of the window.
  const alignRight = button.right > maxMenuWidth;
  panel.style.right = alignRight ? `${Math.max(gap, document.documentElement.clientWidth - button.right)}px` : "auto";
  panel.style.left = alignRight ? "auto" : `${gap}px`;
}
