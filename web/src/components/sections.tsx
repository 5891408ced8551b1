// The head and the sections of a screen.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { href } from "../router";

interface HeadProps {
  title: ComponentChildren;
  /** The text and the path of the list to which the screen belongs. */
  crumb?: readonly [text: string, to: string];
  state?: ComponentChildren;
  sentence?: ComponentChildren;
  /** Buttons. */
  children?: ComponentChildren;
}

/** The beginning of a screen. The title of an object is also the title of the browser's tab. */
export function Head({ title, crumb, state, sentence, children }: HeadProps) {
  useEffect(() => {
    if (crumb && typeof title === "string") document.title = `${title} · berth`;
  }, [title]);
  return (
    <>
      {crumb && (
        <p class="crumb">
          <a href={href(crumb[1])}>{crumb[0]}</a>
        </p>
      )}
      <div class="head">
        <h1>{title}</h1>
        {state}
        <div class="end">{children}</div>
        {sentence && <p class="lede">{sentence}</p>}
      </div>
    </>
  );
}

interface SectionProps {
  title: ComponentChildren;
  note?: ComponentChildren;
  /** Controls at the right end of the title. */
  end?: ComponentChildren;
  class?: string;
  children?: ComponentChildren;
}

/** A part of a screen with a title. */
export function Section({ title, note, end, class: name, children }: SectionProps) {
  return (
    <section class={name}>
      <header>
        <h2>{title}</h2>
        {note && <small>{note}</small>}
        {end && <div class="end">{end}</div>}
      </header>
      {children}
    </section>
  );
}
