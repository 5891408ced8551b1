// The Help screen, which shows the docs that help.mjs rendered at build time.
import { useLayoutEffect } from "preact/hooks";
import { ApiError } from "../../api";
import { Problem, Skeleton } from "../../components/placeholders";
import { directory } from "../../help.gen";
import { useResource } from "../../live";
import { href, path, url } from "../../router";

async function readPage(name: string): Promise<string> {
  const file = encodeURIComponent(name.replaceAll("/", "."));
  const address = href(`${directory}/${file}.html`);

  // A network error gets the same message as a missing page.
  const response = await fetch(address).catch(() => undefined);
  if (response?.ok) return response.text();
  throw new ApiError("Help page not found. Check the link, or reload if berth was just upgraded.", "not_found");
}

export function Help() {
  // The URL is help/NAME, where NAME can contain slashes. README lists all topics.
  const name = path.value.slice(1).join("/") || "README";
  const page = useResource(() => readPage(name), [name]);
  const html = page.value.value;

  // The page loads after navigation, so the browser can't scroll to the anchor by itself.
  const { hash } = url.value;
  useLayoutEffect(() => document.getElementById(hash.slice(1))?.scrollIntoView(), [html, hash]);

  return (
    <>
      <p class="crumb">{name !== "README" && <a href={href("help")}>All help topics</a>}</p>
      <Problem of={page} />
      {html ? (
        <article class="help" dangerouslySetInnerHTML={{ __html: html }} />
      ) : (
        !page.error.value && <Skeleton width={320} />
      )}
    </>
  );
}
