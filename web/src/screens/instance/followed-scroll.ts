// Manages the scroll position of a growing log.
import { useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { Block } from "./log-blocks";

/** Within this distance of the bottom, the reader counts as being at the end. */
const endTolerancePx = 8;

function scrollToEnd(element: HTMLElement | null) {
  if (element) element.scrollTop = element.scrollHeight;
}

/** Keeps the end of the output visible until the reader scrolls up. */
export function useFollowedScroll(blocks: Block[], isShown: boolean) {
  const lastTop = useRef(0);
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useSignal(true);

  const toEnd = () => {
    isAtEnd.value = true;
    scrollToEnd(box.current);
  };

  /** Centers a line in the output without scrolling the page around it. */
  const toLine = (line: HTMLElement | null) => {
    isAtEnd.value = false;
    if (!line) return;

    const element = box.current!;
    const offset = line.getBoundingClientRect().top - element.getBoundingClientRect().top;
    element.scrollTop += offset - element.clientHeight / 2;
  };

  useLayoutEffect(() => {
    if (!isShown) return;

    if (isAtEnd.peek()) {
      toEnd();
    } else if (box.current!.scrollTop === 0) {
      // Browsers forget the scroll position of a hidden element.
      box.current!.scrollTop = lastTop.current;
    }
  }, [blocks, isShown]);

  useEffect(() => {
    const element = box.current!;
    const scroll = () => {
      const isHidden = !element.clientHeight;
      if (isHidden) return;

      const distanceToEnd = element.scrollHeight - element.scrollTop - element.clientHeight;
      if (distanceToEnd < endTolerancePx) {
        isAtEnd.value = true;
      } else if (element.scrollTop < lastTop.current) {
        // New output never scrolls up, so the reader did.
        isAtEnd.value = false;
      }
      lastTop.current = element.scrollTop;
    };
    element.addEventListener("scroll", scroll, { passive: true });

    // Lines only get their exact height once they're visible, which moves the end again.
    const sizes = new ResizeObserver(() => {
      if (isAtEnd.peek()) scrollToEnd(element);
    });
    sizes.observe(element);
    sizes.observe(element.firstElementChild!);

    return () => {
      element.removeEventListener("scroll", scroll);
      sizes.disconnect();
    };
  }, []);

  return { box, isAtEnd, toEnd, toLine };
}
