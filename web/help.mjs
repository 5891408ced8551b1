// Renders the docs for the Help screen, so that they match the server's version and work without the Internet.
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { Marked } from "marked";

const docs = "../docs";

/** Returns the HTML of each page by name (such as "users/jobs"), every valid link target, and a hash of it all. */
export function renderHelp() {
  const files = globSync(["*.md", "*/*.md"], { cwd: docs, exclude: ["internals/*"] });
  const names = files.map((file) => file.slice(0, -".md".length)).sort(); // the hash depends on the order
  const topics = [...names];
  const pages = Object.fromEntries(names.map((name) => [name, render(name, names, topics)]));
  return { pages, topics, hash: createHash("sha256").update(JSON.stringify(pages)).digest("hex").slice(0, 8) };
}

/** Returns GitHub's anchor for a heading, which is what links in the docs use. */
const anchorOf = (heading) => heading.toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");

function render(name, names, topics) {
  const renderer = {
    heading({ tokens, text, depth }) {
      topics.push(`${name}#${anchorOf(text)}`);
      return `<h${depth} id="${anchorOf(text)}">${this.parser.parseInline(tokens)}</h${depth}>`;
    },
    link({ href, tokens }) {
      const text = this.parser.parseInline(tokens);
      if (/^https?:/.test(href)) return `<a href="${href}" target="_blank" rel="noreferrer">${text}</a>`;
      const [file, anchor] = href.split("#");
      const page = file ? posix.join(posix.dirname(name), file).replace(/\.md$/, "") : name;
      return names.includes(page) ? `<a href="/ui/help/${page}${anchor ? `#${anchor}` : ""}">${text}</a>` : text;
    },
    image: () => "",
    html: ({ text }) => text.replace(/<img[^>]*>/g, ""),
  };
  const markdown = readFileSync(`${docs}/${name}.md`, "utf8").replace(/^## Internals\n[^]*/m, "");
  return new Marked({ renderer }).parse(markdown);
}
