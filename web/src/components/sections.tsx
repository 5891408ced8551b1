// The heading and sections of a screen.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { href } from "../router";

interface HeadProps {
  title: ComponentChildren;
  /** The label and path of a breadcrumb link to the list that this screen belongs to. */
  crumb?: readonly [text: string, to: string];
  /** A status badge to show after the title. */
  state?: ComponentChildren;
  /** A summary to show below the title. */
  sentence?: ComponentChildren;
  /** Buttons to show next to the title. */
  children?: ComponentChildren;
}

/** The heading of a screen. On a screen with a breadcrumb, the title also becomes the browser tab's title. */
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
  /** Controls to show at the right end of the title row. */
  end?: ComponentChildren;
  class?: string;
  children?: ComponentChildren;
}

/** A titled section of a screen. */
export function Section({ title, note, end, class: className, children }: SectionProps) {
  return (
    <section class={className}>
      <header>
        <h2>{title}</h2>
        {note && <small>{note}</small>}
        {end && <div class="end">{end}</div>}
      </header>
      {children}
    </section>
  );
}
