// The picture: the axis, the names of the hosts, and the lanes on a canvas.
// A lane is the row of one GPU, with time from left to right. A block is a rectangle on the lanes, such as a run or free time.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import type { Timeline } from "../../model";
import { colourNumbers } from "../../people";
import { query, setQuery } from "../../router";
import { isDark } from "../../theme";
import { Axis } from "./axis";
import type { Host } from "./blocks";
import type { Colouring } from "./colouring";
import { drawLanes, type Scene } from "./draw";
import { type Layout, layOut, xOf } from "./layout";
import { Names } from "./names";
import { Pen } from "./pen";
import { type Handlers, Pointer } from "./pointer";
import { contains, type Span } from "./span";

interface Props extends Handlers {
  hosts: Host[];
  timeline: Timeline | undefined;
  span: Span;
  now: number;
  isFoldable: boolean;
  /** The person or project whose blocks keep their colour; empty: all blocks do. */
  only: string;
  colouring: Colouring;
  /** Returns what is below the lanes and shares their axis. */
  below: (layout: Layout) => ComponentChildren;
}

/** The height of everything above and below the lanes that should fit into the window with them, in px. */
const otherParts = 350;

export function Chart({ hosts, timeline, span, now, isFoldable, only, colouring, below, ...handlers }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const width = useSignal(0);
  const height = useSignal(innerHeight);
  useLayoutEffect(() => {
    const measure = () => {
      width.value = box.current!.clientWidth;
      height.value = innerHeight;
    };
    const observer = new ResizeObserver(() => requestAnimationFrame(() => box.current && measure()));
    observer.observe(box.current!);
    addEventListener("resize", measure);
    measure();
    return () => {
      observer.disconnect();
      removeEventListener("resize", measure);
    };
  }, []);
  const open = query("open");
  const layout = useMemo(() => {
    const isOpen = ({ name }: Host) => open === "*" || (!!name && open.split(",").includes(name));
    return layOut(hosts, span, { width: width.value, height: height.value - otherParts, isFoldable, isOpen });
  }, [hosts, span.from, span.to, width.value, height.value, isFoldable, open]);
  const scene = useMemo(() => ({ layout, now, timeline, only, colouring }), [layout, now, timeline, only, colouring]);
  const toggle = (host: Host) => {
    const openRows = layout.rows.filter((row) => (row.host === host ? row.isFolded : !row.isFolded));
    setQuery({ open: openRows.map((row) => row.host.name).join() });
  };
  return (
    <div ref={box} class={layout.isNarrow ? "lanes narrow" : "lanes"} style={{ "--names": `${layout.names}px` }} aria-busy={!timeline}>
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
          {below(layout)}
          {contains(span, now) && <i class="now-line fades" style={{ left: `${layout.names + Math.round(xOf(layout, now))}px` }} />}
        </>
      )}
    </div>
  );
}

/** The canvas covers the window and half a window around it. Scrolling draws only when it leaves this part. */
function Canvas({ scene }: { scene: Scene }) {
  const ref = useRef<HTMLCanvasElement>(null);
  const latest = useRef(scene);
  const drawn = useRef({ top: 0, bottom: 0 });
  latest.current = scene;
  const scrolled = () => -ref.current!.parentElement!.getBoundingClientRect().top;
  const draw = () => {
    const canvas = ref.current!;
    const { width, height } = latest.current.layout;
    const part = Math.min(height, 2 * innerHeight);
    const top = Math.round(Math.max(0, Math.min(height - part, scrolled() - innerHeight / 2)));
    drawn.current = { top, bottom: top + part };
    Object.assign(canvas.style, { top: `${top}px`, width: `${width}px`, height: `${part}px` });
    Object.assign(canvas, { width: Math.round(width * devicePixelRatio), height: Math.round(part * devicePixelRatio) }); // also empties the canvas
    const context = canvas.getContext("2d")!;
    context.scale(devicePixelRatio, devicePixelRatio);
    context.translate(0, -top);
    drawLanes(new Pen(context, getComputedStyle(canvas).fontFamily), latest.current, top, top + part);
  };
  useLayoutEffect(draw, [scene, isDark.value, colourNumbers.value]);
  useEffect(() => {
    const follow = () => {
      const [{ top, bottom }, y] = [drawn.current, scrolled()];
      if ((top > 0 && y < top) || (bottom < latest.current.layout.height && y + innerHeight > bottom)) draw();
    };
    follow(); // Back may have restored the scroll position since the first drawing
    addEventListener("scroll", follow, { passive: true });
    return () => removeEventListener("scroll", follow);
  }, []);
  return <canvas ref={ref} class="fades" aria-hidden="true" />;
}
