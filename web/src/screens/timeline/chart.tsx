// The timeline chart: the time axis, the node names, and a canvas with the lanes.
// A lane is one GPU's row, and a block is a rectangle on the lanes, such as a run or free time.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import type { Timeline } from "../../model";
import { colorNumbers } from "../../people";
import { query, setQuery } from "../../router";
import { isDark } from "../../theme";
import { Axis } from "./axis";
import type { ChartNode } from "./blocks";
import type { Coloring } from "./coloring";
import { drawLanes, type Scene } from "./draw";
import { type Layout, layOut, xOf } from "./layout";
import { Names } from "./names";
import { Pen } from "./pen";
import { type Handlers, Pointer } from "./pointer";
import { clamp, contains, type Span } from "./span";

interface Props extends Handlers {
  nodes: ChartNode[];
  timeline: Timeline | undefined;
  span: Span;
  now: number;
  /** Whether nodes can be collapsed, which is the case in large clusters. */
  isFoldable: boolean;
  /** The person or project to highlight. If it's empty, no blocks are faded. */
  only: string;
  coloring: Coloring;
  /** Renders content below the lanes that lines up with their time axis. */
  renderFooter: (layout: Layout) => ComponentChildren;
}

/** The height to leave in the window for everything above and below the lanes, in pixels. */
const reservedHeight = 350;

export function Chart({ nodes, timeline, span, now, isFoldable, only, coloring, renderFooter, ...handlers }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const width = useSignal(0);
  const height = useSignal(innerHeight);

  useLayoutEffect(() => {
    const measure = () => {
      width.value = box.current!.clientWidth;
      height.value = innerHeight;
    };
    const measureIfMounted = () => {
      if (box.current) measure();
    };

    const observer = new ResizeObserver(() => requestAnimationFrame(measureIfMounted));
    observer.observe(box.current!);
    addEventListener("resize", measure);
    measure();

    return () => {
      observer.disconnect();
      removeEventListener("resize", measure);
    };
  }, []);

  // The URL lists the expanded nodes by name, or has "*" if all of them are expanded.
  const open = query("open");
  const layout = useMemo(() => {
    const isOpen = ({ name }: ChartNode) => open === "*" || (!!name && open.split(",").includes(name));
    return layOut(nodes, span, { width: width.value, height: height.value - reservedHeight, isFoldable, isOpen });
  }, [nodes, span.from, span.to, width.value, height.value, isFoldable, open]);
  const scene = useMemo(() => ({ layout, now, timeline, only, coloring }), [layout, now, timeline, only, coloring]);

  // Expands or collapses one node, and leaves the others as they are.
  const toggle = (node: ChartNode) => {
    const openRows = layout.rows.filter((row) => (row.node === node ? row.isFolded : !row.isFolded));
    setQuery({ open: openRows.map((row) => row.node.name).join() });
  };

  const nowLeft = layout.namesWidth + Math.round(xOf(layout, now));
  return (
    <div
      ref={box}
      class={layout.isNarrow ? "lanes narrow" : "lanes"}
      style={{ "--names": `${layout.namesWidth}px` }}
      aria-busy={!timeline}
    >
      {width.value > 0 && (
        <>
          <Axis layout={layout} now={now} dragRange={handlers.dragRange}>
            {isFoldable && timeline && (
              <button type="button" class="fold-all" onClick={() => setQuery({ open: open ? "" : "*" })}>
                {open ? "Collapse all" : "Expand all"}
              </button>
            )}
          </Axis>
          <div class="rows" style={{ height: `${layout.height}px` }}>
            {timeline && <Names layout={layout} onToggle={toggle} />}
            <Pointer layout={layout} now={now} {...handlers}>
              <Canvas scene={scene} />
            </Pointer>
          </div>
          {renderFooter(layout)}
          {contains(span, now) && <i class="now-line fades" style={{ left: `${nowLeft}px` }} />}
        </>
      )}
    </div>
  );
}

/**
 * Draws the lanes that are in the viewport, plus half a viewport above and below.
 * Scrolling only triggers a redraw once it goes past the part that's already drawn.
 */
function Canvas({ scene }: { scene: Scene }) {
  const ref = useRef<HTMLCanvasElement>(null);
  const latest = useRef(scene); // lets the scroll listener, which is only added once, see the current scene
  const drawn = useRef({ top: 0, bottom: 0 }); // the y range of the lanes that the canvas currently covers
  latest.current = scene;

  // Returns how far the top of the viewport is below the top of the lanes.
  const scrollOffset = () => -ref.current!.parentElement!.getBoundingClientRect().top;

  const draw = () => {
    const canvas = ref.current!;
    const { layout } = latest.current;
    const height = Math.min(layout.height, 2 * innerHeight);
    const top = Math.round(clamp(scrollOffset() - innerHeight / 2, 0, layout.height - height));
    const bottom = top + height;
    drawn.current = { top, bottom };

    // Setting the canvas's width and height also clears it.
    Object.assign(canvas.style, { top: `${top}px`, width: `${layout.width}px`, height: `${height}px` });
    canvas.width = Math.round(layout.width * devicePixelRatio);
    canvas.height = Math.round(height * devicePixelRatio);

    const context = canvas.getContext("2d")!;
    context.scale(devicePixelRatio, devicePixelRatio);
    context.translate(0, -top);
    const pen = new Pen(context, getComputedStyle(canvas).fontFamily);
    drawLanes(pen, latest.current, top, bottom);
  };
  useLayoutEffect(draw, [scene, isDark.value, colorNumbers.value]);

  useEffect(() => {
    const followScroll = () => {
      const { top, bottom } = drawn.current;
      const y = scrollOffset();
      const isMissingAbove = top > 0 && y < top;
      const isMissingBelow = bottom < latest.current.layout.height && y + innerHeight > bottom;
      if (isMissingAbove || isMissingBelow) draw();
    };

    followScroll(); // the Back button may have restored the scroll position since the first draw
    addEventListener("scroll", followScroll, { passive: true });
    return () => removeEventListener("scroll", followScroll);
  }, []);

  return <canvas ref={ref} class="fades" aria-hidden="true" />;
}
