// The light or dark theme. It follows the system setting, unless the user has picked one in this browser.
import { computed, effect, signal } from "@preact/signals";

export type Theme = "system" | "light" | "dark";

const system = matchMedia("(prefers-color-scheme: dark)");
const systemDark = signal(system.matches);
system.addEventListener("change", () => {
  systemDark.value = system.matches;
});

export const theme = signal((localStorage.getItem("theme") ?? "system") as Theme);

export const isDark = computed(() => (theme.value === "system" ? systemDark.value : theme.value === "dark"));

effect(() => {
  document.documentElement.dataset.theme = theme.value;
});

export function chooseTheme(chosen: Theme) {
  localStorage.setItem("theme", chosen);
  theme.value = chosen;
}

const tokenCache = new Map<string, string>();

/** Resolves a design token, such as "line", to a color. A canvas needs this because it can't read CSS variables. */
export function token(name: string): string {
  const key = `${name} ${isDark.value}`;
  if (!tokenCache.has(key)) {
    // Let the browser compute the color on a temporary element.
    const probe = document.body.appendChild(document.createElement("i"));
    probe.style.colorScheme = isDark.value ? "dark" : "light";
    probe.style.color = `var(--${name})`;
    tokenCache.set(key, getComputedStyle(probe).color);
    probe.remove();
  }

  return tokenCache.get(key)!;
}
