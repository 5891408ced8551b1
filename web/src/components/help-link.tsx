import type { ComponentChildren } from "preact";
import type { Topic } from "../help.gen";
import { href } from "../router";

/**
 * A link to the built-in docs. It opens a new tab, so a half-filled form isn't lost. Topic is generated from the
 * docs, so a link to a missing page fails the build.
 */
export const HelpLink = ({ to, children = "Learn more" }: { to: Topic; children?: ComponentChildren }) => (
  <a href={href(`help/${to}`)} target="_blank">
    {children}
  </a>
);
