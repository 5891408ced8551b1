// Manages the scroll position of a growing log.
import { useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { Block } from "./log-blocks";

/** The log counts as scrolled to the end when it's within this distance of the bottom. */
const endTolerancePx = 8;

function scrollToEnd(element: HTMLElement | null) {
  if (element) element.scrollTop = element.scrollHeight;
}

/**
 * Keeps the end of the output visible until the user scrolls up. Attach the returned box ref to the scrolling element.
 * isShown is false while another tab hides the log.
 */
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

  // When new output arrives or the tab is shown again, scroll to the end or restore the previous position.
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
    const onScroll = () => {
      const isHidden = !element.clientHeight;
      if (isHidden) return;

      const distanceToEnd = element.scrollHeight - element.scrollTop - element.clientHeight;
      if (distanceToEnd < endTolerancePx) {
        isAtEnd.value = true;
      } else if (element.scrollTop < lastTop.current) {
        // New output never moves the position up, so the user must have scrolled.
        isAtEnd.value = false;
      }
      lastTop.current = element.scrollTop;
    };
    element.addEventListener("scroll", onScroll, { passive: true });

    // A line's exact height isn't known until it's visible, so the content can grow after scrolling to the end.
    const resizeObserver = new ResizeObserver(() => {
      if (isAtEnd.peek()) scrollToEnd(element);
    });
    resizeObserver.observe(element);
    resizeObserver.observe(element.firstElementChild!);

    return () => {
      element.removeEventListener("scroll", onScroll);
      resizeObserver.disconnect();
    };
  }, []);

  return { box, isAtEnd, toEnd, toLine };
}
